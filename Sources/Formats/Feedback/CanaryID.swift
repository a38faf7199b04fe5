package import Primitives

/// A canary's id has 48 fixed bits. So every node recognises a report on a canary, however late, without having to remember it.
extension MessageID {
    private static let canaryMark: UInt64 = 0x6361_6e61_7279

    package init(canaryAt time: WallTime, random: UInt64) {
        let high = UInt64(clamping: time.milliseconds) << 16 | random >> 48
        self.init(ULID(high: high, low: Self.canaryMark << 16 | random & 0xffff))
    }

    /// Finds a canary's id among the words of a subject or a `Message-ID`.
    package init?(canaryIn text: String) {
        let words = text.utf8.split { $0 <= 0x20 || $0 == 0x40 }.filter { $0.count == ULID.textSize }
        let ids = words.compactMap { ULID(text: String(decoding: $0, as: UTF8.self)) }.map { MessageID($0) }
        guard let id = ids.first(where: \.isCanary) else { return nil }
        self = id
    }

    package var isCanary: Bool { ulid.low >> 16 == Self.canaryMark }
}

extension ReportedEvent {
    /// Nil unless the event names a canary by one of Baton's own identifiers.
    package var canaryID: MessageID? {
        guard let id = tag?.message ?? batonMessageID else {
            return messageID.removing(prefix: "<canary.").flatMap { MessageID(canaryIn: $0) }
        }
        return id.isCanary ? id : nil
    }
}
