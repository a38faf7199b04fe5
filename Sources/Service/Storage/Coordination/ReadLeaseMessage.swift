package import Primitives

/// What one node tells another about its `ReadLease`. Each message has the sender's whole state, so any may be lost.
package struct ReadLeaseMessage: Hashable, Sendable {
    /// Another member, as the sender sees it.
    struct Member: Hashable, Sendable {
        var name: String
        var isLive: Bool
        /// The member's latest change that the sender has fetched from it, or 0, and the session that made it.
        var session: UInt64
        var change: UInt64
    }

    /// What the sender says about the receiver's session.
    struct Reply: Hashable, Sendable {
        var session: UInt64 = 0
        /// The receiver's latest revision that the sender has.
        var fetched: UInt64 = 0
        /// The receiver's latest change that all who hold a grant from the sender have.
        var settled: UInt64 = 0
    }

    var session: UInt64
    /// Grows whenever the sender has something new that its peers need: a change of its own, or one that it has fetched.
    var revision: UInt64
    /// The revision of its latest own change.
    var change: UInt64
    var isCurrent: Bool
    var isServing: Bool
    var hasFailed: Bool
    var members: [Member]
    var reply: Reply
    /// Asks for a grant. The time is on the sender's clock.
    var request: Instant?
    /// Echoes the request that is granted. The grant counts once the receiver has `revision`.
    var grant: Instant?

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        for number in [session, revision, change, reply.session, reply.fetched, reply.settled] {
            writer.writeVarint(number)
        }
        for flag in [isCurrent, isServing, hasFailed] { writer.write(flag: flag) }
        for time in [request, grant] {
            writer.write(flag: time != nil)
            if let time { writer.write(time.nanoseconds) }
        }
        writer.writeVarint(UInt64(members.count))
        for member in members {
            writer.writeString(member.name)
            writer.write(flag: member.isLive)
            writer.writeVarint(member.session)
            writer.writeVarint(member.change)
        }
        return writer.bytes
    }
}

extension ReadLeaseMessage {
    /// Ignores further bytes, which a later version may add.
    package init(_ bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        (session, revision, change) = (try reader.readVarint(), try reader.readVarint(), try reader.readVarint())
        reply = Reply(
            session: try reader.readVarint(), fetched: try reader.readVarint(), settled: try reader.readVarint())
        (isCurrent, isServing, hasFailed) = (try reader.readFlag(), try reader.readFlag(), try reader.readFlag())
        (request, grant) = (try reader.readTime(), try reader.readTime())
        members = []
        for _ in 0..<(try reader.readVarint()) {
            members.append(
                Member(
                    name: try reader.readText(), isLive: try reader.readFlag(), session: try reader.readVarint(),
                    change: try reader.readVarint()))
        }
    }
}

extension ByteWriter {
    fileprivate mutating func write(flag: Bool) { write(UInt8(flag ? 1 : 0)) }
}

extension ByteReader {
    fileprivate mutating func readFlag() throws(MalformedBytes) -> Bool { try read(UInt8.self) != 0 }

    fileprivate mutating func readTime() throws(MalformedBytes) -> Instant? {
        try readFlag() ? Instant(nanoseconds: try read()) : nil
    }
}
