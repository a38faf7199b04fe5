package import Primitives

/// A position in one node's change log. The default value is the start of any log.
package struct ChangeLogCursor: Hashable, Sendable {
    /// The session that last wrote to the log. Each opening of the file is a session, with a random id.
    var session: Int64 = 0
    var position: Int64 = 0
}

/// Consecutive changes of the sender's log.
package struct StorePage: Hashable, Sendable {
    /// `startCursor` and `requesterSession` echo the `fetch` that this page answers.
    var startCursor: ChangeLogCursor
    var requesterSession: Int64

    var senderSession: Int64
    /// The position up to which the page covers the log.
    var endPosition: Int64
    var head: ChangeLogCursor
    var entries: [StoreEntry]

    /// Where the next page starts.
    var endCursor: ChangeLogCursor { ChangeLogCursor(session: head.session, position: endPosition) }
}

/// What the stores of two nodes send each other (`store.md`).
package enum StoreMessage: Hashable, Sendable {
    /// `head` is the end of the sender's log. `held` is how far the sender has durably applied the receiver's log.
    case status(head: ChangeLogCursor, held: ChangeLogCursor)
    case fetch(after: ChangeLogCursor, session: Int64)
    case page(StorePage)

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .status(let head, let held):
            writer.write(UInt8(1))
            writer.write(head)
            writer.write(held)
        case .fetch(let after, let session):
            writer.write(UInt8(2))
            writer.write(after)
            writer.write(session)
        case .page(let page):
            writer.write(UInt8(3))
            writer.write(page.startCursor)
            writer.write(page.requesterSession)
            writer.write(page.senderSession)
            writer.write(page.endPosition)
            writer.write(page.head)
            for entry in page.entries { entry.write(to: &writer) }
        }
        return writer.bytes
    }

    package init(_ bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        switch try reader.read(UInt8.self) {
        case 1: self = .status(head: try reader.readMark(), held: try reader.readMark())
        case 2: self = .fetch(after: try reader.readMark(), session: try reader.read())
        case 3:
            var page = StorePage(
                startCursor: try reader.readMark(), requesterSession: try reader.read(),
                senderSession: try reader.read(),
                endPosition: try reader.readPosition(), head: try reader.readMark(), entries: [])
            while !reader.isAtEnd { page.entries.append(try StoreEntry(from: &reader)) }
            self = .page(page)
        case let kind: throw MalformedBytes("unknown store message type \(kind)")
        }
        guard reader.isAtEnd else { throw MalformedBytes("unexpected data after a store message") }
    }
}

extension ByteWriter {
    fileprivate mutating func write(_ mark: ChangeLogCursor) {
        write(mark.session)
        write(mark.position)
    }
}

extension ByteReader {
    fileprivate mutating func readMark() throws(MalformedBytes) -> ChangeLogCursor {
        ChangeLogCursor(session: try read(), position: try readPosition())
    }

    fileprivate mutating func readPosition() throws(MalformedBytes) -> Int64 {
        let position: Int64 = try read()
        guard position >= 0 else { throw MalformedBytes("negative log position") }
        return position
    }
}
