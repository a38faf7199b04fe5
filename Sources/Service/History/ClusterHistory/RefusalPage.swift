package import MailHistory
internal import Primitives
package import Submission

/// Collects one page of refused mail, newest first. Add the refusals hour by hour, and always in the same order.
package struct RefusalPage {
    private let before: MailCursor?
    private let limit: Int
    private var rows: [(cursor: MailCursor, mail: RefusedMail)] = []
    /// Numbers the refusals of one millisecond, such as the recipients of one message.
    private var countsByTime: [String: UInt32] = [:]
    private var countsBySenderAndHour: [String: Int] = [:]

    package init(before: MailCursor?, limit: Int) { (self.before, self.limit) = (before, limit) }

    package var isFull: Bool { rows.count > limit }

    package mutating func add(_ mail: RefusedMail, isMatch: Bool) {
        countsBySenderAndHour[mail.senderAndHour, default: 0] += 1
        guard isMatch, let time = WallTime(rfc3339: mail.at) else { return }
        let cursor = MailCursor(after: time, index: countsByTime[mail.at, default: 0])
        countsByTime[mail.at] = cursor.index + 1
        if before.map({ cursor > $0 }) ?? true { rows.append((cursor, mail)) }
    }

    package func finish(warnings: [String]) -> (answer: RefusedMailAnswer, next: MailCursor?) {
        let page = rows.sorted { $0.cursor < $1.cursor }.prefix(limit)
        var warnings = warnings
        if page.contains(where: { countsBySenderAndHour[$0.mail.senderAndHour] ?? 0 >= RefusedMail.maximumPerSender }) {
            warnings.append(
                "a node records only \(RefusedMail.maximumPerSender) different refusals per sender and hour; "
                    + "baton report counts all, and the log lists them")
        }
        return (
            RefusedMailAnswer(page.map(\.mail), warnings: warnings, hasMore: isFull), isFull ? page.last?.cursor : nil
        )
    }
}

extension RefusedMail {
    fileprivate var senderAndHour: String { "\(at.prefix(13)) \(userOrClient)" }
}
