package import Submission

/// What `GET /api/v1/mail` and `GET /api/v1/report` return besides the accepted mail. Empty lists are omitted.
package struct RefusedMailAnswer: Codable, Sendable {
    private enum CodingKeys: String, CodingKey {
        case refused, moreRefused
        case warnings = "notes"
    }

    /// For a search, the refusals, newest first. For a report, one total per sender, largest first.
    package var refused: [RefusedMail]?
    /// True if the limit has cut `refused`.
    package var moreRefused: Bool?
    /// Explains why the search cannot match anything, for example because subjects are not recorded.
    package var warnings: [String]?

    package init(_ refused: [RefusedMail], warnings: [String] = [], hasMore: Bool = false) {
        moreRefused = hasMore ? true : nil
        (self.refused, self.warnings) = (refused.isEmpty ? nil : refused, warnings.isEmpty ? nil : warnings)
    }
}

/// A search or report with the refused mail that it covers, as one JSON object with the keys of both.
package struct WithRefusals<Accepted: Codable & Sendable>: Codable, Sendable {
    package let accepted: Accepted
    package let refusals: RefusedMailAnswer

    package init(_ accepted: Accepted, _ refusals: RefusedMailAnswer = RefusedMailAnswer([])) {
        self.accepted = accepted
        self.refusals = refusals
    }

    package init(from decoder: any Decoder) throws {
        try self.init(Accepted(from: decoder), RefusedMailAnswer(from: decoder))
    }

    package func encode(to encoder: any Encoder) throws {
        try accepted.encode(to: encoder)
        try refusals.encode(to: encoder)
    }
}
