package import Primitives

/// A row's place in a search result, written as `ID.INDEX`. The newest message comes first, with its recipients in order.
package struct MailCursor: Comparable, Hashable, Sendable, CustomStringConvertible {
    package let id: ULID
    package let index: UInt32

    package init(_ id: ULID, index: UInt32) { (self.id, self.index) = (id, index) }

    /// A place after all messages of this millisecond. Refusals have no id, so they are numbered from here.
    package init(after time: WallTime, index: UInt32 = .max) {
        self.init(ULID(high: UInt64(clamping: time.milliseconds) << 16, low: 0), index: index)
    }

    package init?(text: String) {
        guard let parts = text.split(atFirst: "."), let id = ULID(text: parts.before), let index = UInt32(parts.after)
        else { return nil }
        self.init(id, index: index)
    }

    package var description: String { "\(id).\(index)" }

    package static func < (first: Self, second: Self) -> Bool { (second.id, first.index) < (first.id, second.index) }
}
