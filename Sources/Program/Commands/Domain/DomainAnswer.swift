internal import AdminTypes

/// The output of `baton domain check --json`.
struct DomainAnswer: Codable, Sendable {
    struct Line: Codable, Equatable, Sendable {
        var check: String
        var result: ExaminationAnswer.Result
        var text: String
        /// The record to publish in place of the current one.
        var record: ZoneRecord?
    }

    var domain: String
    var lines: [Line]
    /// Nodes that did not report their sending addresses and keys.
    var silent: [String]

    var text: String {
        Finding.text(
            lines.map {
                Finding(result: $0.result, columns: [$0.check], text: $0.text, paste: $0.record?.zoneLine ?? "")
            })
    }
}
