internal import Primitives

/// A bounce or delay warning without a delivery-status part, as Exim, qmail, Yahoo and many gateways send them.
///
/// No standard describes these, so only addresses and quoted SMTP replies are extracted. The explanation is quoted in Baton's own
/// notification to the sender.
package struct PlainBounce: Hashable, Sendable {
    /// The result for the bounce as a whole: its outcome and the first SMTP reply that it quotes. It has no address.
    package private(set) var overallResult = ReceivedReport.Recipient()
    /// The addresses that the bounce mentions, each with its own reply. They are not necessarily recipients of the message.
    package private(set) var mentionedRecipients: [ReceivedReport.Recipient] = []
    /// The explanation without the returned message, truncated to `maximumExcerptBytes` bytes.
    package let explanationExcerpt: String

    package static let maximumExcerptBytes = 4096

    /// - Parameter readsReplies: Whether to look for SMTP replies. False if a person wrote the text, which has no reply codes.
    init(_ kind: FeedbackKind, _ text: BounceText, failedRecipients: [String], readsReplies: Bool) {
        let whole = Array(text.explanationLines.joined(separator: [0x0a]))
        explanationExcerpt =
            String(decoding: whole.characterSafePrefix(Self.maximumExcerptBytes), as: UTF8.self)
            + (whole.count > Self.maximumExcerptBytes ? "\n[truncated]" : "")
        overallResult.kind = kind
        overallResult.text = Self.oneLine(text.explanationLines[...])
        let unexplained = overallResult
        var positions: [[UInt8]: Int] = [:]
        func position(of address: [UInt8], adding: Bool) -> Int? {
            let key = address.map(lowercased)
            if positions[key] == nil, adding, mentionedRecipients.count < ReceivedReport.maximumRecipients {
                positions[key] = mentionedRecipients.count
                mentionedRecipients.append(unexplained)
                mentionedRecipients[mentionedRecipients.count - 1].final = address
            }
            return positions[key]
        }
        for address in failedRecipients.flatMap({ Self.addresses(in: Array($0.utf8)) }) {
            _ = position(of: address, adding: true)
        }
        let isListed = !mentionedRecipients.isEmpty
        let lines = text.linesWithoutEchoedHeaders
        var current: Int?
        for index in lines.indices {
            // A quoted reply applies to the address on the same line, or else to the last address before it.
            let addresses = Self.addresses(in: lines[index])
            if !addresses.isEmpty { current = addresses.compactMap { position(of: $0, adding: !isListed) }.first }
            guard readsReplies, let reply = Self.reply(in: lines[index...]) else { continue }
            overallResult.setReplyIfMissing(reply)
            if let current { mentionedRecipients[current].setReplyIfMissing(reply) }
        }
    }

    private static func addresses(in line: [UInt8]) -> [[UInt8]] {
        line.split { $0 <= 0x20 || "<>()[]\",;:".utf8.contains($0) }.compactMap { word in
            guard word.contains(UInt8(ascii: "@")) else { return nil }
            let bare = word.drop(while: ".'".utf8.contains).reversed().drop(while: ".'".utf8.contains).reversed()
            return try? Address(path: bare).bytes
        }
    }

    /// The negative reply that begins in the first line, with its continuation lines.
    private static func reply(in lines: ArraySlice<[UInt8]>) -> QuotedReply? {
        guard let line = lines.first else { return nil }
        var followsLabel = true
        for word in line.split(whereSeparator: isBlank) {
            defer { followsLabel = word.last.map(":;<>".utf8.contains) ?? false }
            guard word.count == 3 || word.dropFirst(3).first == UInt8(ascii: "-"),
                let start = QuotedReply(line[word.startIndex...].prefix(32)), start.code >= 400,
                followsLabel || start.enhanced != nil
            else { continue }
            let continuation = lines.dropFirst().prefix(8).prefix { !$0.isEmpty && addresses(in: $0).isEmpty }
            return QuotedReply(oneLine([Array(line[word.startIndex...])] + continuation))
        }
        return nil
    }

    private static func oneLine(_ lines: ArraySlice<[UInt8]>) -> [UInt8] {
        Array(lines.flatMap { $0.split { $0 <= 0x20 } }.joined(separator: [0x20]).prefix(1024))
    }
}

extension ReceivedReport.Recipient {
    fileprivate mutating func setReplyIfMissing(_ reply: QuotedReply) {
        if code == nil { (code, status, text) = (reply.code, reply.enhanced, reply.text) }
    }
}
