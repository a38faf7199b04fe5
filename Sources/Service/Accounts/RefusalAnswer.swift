package import Submission

/// What `GET /api/v1/mail` and `GET /api/v1/report` return besides the accepted mail. Empty lists are omitted.
package struct RefusalAnswer: Codable, Sendable {
    /// For a search, the refusals, newest first. For a report, one total per sender, largest first.
    package var refused: [RefusedMail]?
    /// Explains why the search cannot match anything, for example because subjects are not recorded.
    package var notes: [String]?

    package init(_ refused: [RefusedMail], notes: [String] = []) {
        (self.refused, self.notes) = (refused.isEmpty ? nil : refused, notes.isEmpty ? nil : notes)
    }
}
