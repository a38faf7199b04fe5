package import AdminTypes

/// The output of `baton domain check --json`.
package struct DomainCheckAnswer: Codable, Sendable {
    package struct Line: Codable, Equatable, Sendable {
        package var check: String
        package var result: ExaminationAnswer.Result
        package var text: String
        /// The record to publish in place of the current one.
        package var record: ZoneRecord?
        /// True if the check could not decide. Its result is then `warn`.
        package var unknown: Bool?
        /// True if the reason for that is a failed DNS lookup.
        package var unanswered: Bool?
        /// True for what Baton cannot check, and has no reason to doubt. Its result is then `pass`.
        package var untested: Bool?
        /// True for a failure that receivers are certain to see.
        package var certain: Bool?
    }

    package var domain: String
    package var lines: [Line]
    /// Nodes that did not report their sending addresses and keys.
    package var silent: [String]
}
