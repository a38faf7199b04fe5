package import Primitives

/// The first message from each end of a peer connection (`protocol.md`, 'Messages' and 'Addressed').
///
/// Different releases use it to negotiate their versions, so its format may change only by adding fields at the end.
package struct Hello: Hashable, Sendable {
    static let kind: UInt8 = 0xff
    /// The maximum length of each text field, in bytes.
    static let maximumTextBytes = 255

    package var cluster: String
    package var from: ReplicaID
    /// The intended receiver. `toDisk` is nil if the sender has not met it yet; `toNode` is empty if the sender knows
    /// only an address.
    package var toNode: String
    package var toDisk: DiskID?
    package var incarnation: UInt64
    /// The incarnation of the previous process on the sender's disk; 0 if there was none.
    package var previousIncarnation: UInt64
    /// The sender's listening address, which peers connect to when they test whether its process is dead.
    package var address: String
    /// The range of cluster versions from the sender's active version to the newest that the sender can read (`VersionGate`).
    package var protocols: ClosedRange<UInt32>
    package var formats: ClosedRange<UInt32>
    /// The sender's system clock, without any correction (`protocol.md`, 'Time').
    package var systemTime: WallTime
    /// Why the sender refuses the connection, worded for the receiver's log; empty if it accepts. It is truncated to
    /// `maximumTextBytes` bytes.
    package var refusal: String
    /// The reason for the refusal as a code.
    package var refusalCause = RefusalCause.other
    /// The sender's release. Nil from 0.5.0, which does not announce it.
    package var release: Release?

    package enum RefusalCause: UInt8, Sendable { case other, nameTaken, otherDisk }

    package init(
        cluster: String, from: ReplicaID, toNode: String, toDisk: DiskID?, incarnation: UInt64,
        previousIncarnation: UInt64, address: String, protocols: ClosedRange<UInt32>, formats: ClosedRange<UInt32>,
        systemTime: WallTime, refusal: String = "", refusalCause: RefusalCause = .other, release: Release? = nil
    ) {
        self.cluster = cluster
        self.from = from
        self.toNode = toNode
        self.toDisk = toDisk
        self.incarnation = incarnation
        self.previousIncarnation = previousIncarnation
        self.address = address
        self.protocols = protocols
        self.formats = formats
        self.systemTime = systemTime
        self.refusal = refusal
        self.refusalCause = refusalCause
        self.release = release
    }

    package var isTooOld: Bool {
        protocols.upperBound < VersionGate.readableVersions.lowerBound || release?.isTooOldAsPeer == true
    }

    /// The newest protocol that both ends understand; nil when there is none.
    package func sharedProtocol(with other: ClosedRange<UInt32>) -> UInt32? {
        let newest = min(protocols.upperBound, other.upperBound)
        return newest >= max(protocols.lowerBound, other.lowerBound) ? newest : nil
    }

    func write(to writer: inout ByteWriter) {
        writer.writeString(cluster)
        writer.write(from)
        writer.writeString(toNode.utf8.characterSafePrefix(Hello.maximumTextBytes))
        writer.write(toDisk?.bits ?? .zero)
        writer.write(incarnation)
        writer.write(previousIncarnation)
        writer.writeString(address.utf8.characterSafePrefix(Hello.maximumTextBytes))
        for number in [protocols.lowerBound, protocols.upperBound, formats.lowerBound, formats.upperBound] {
            writer.write(number)
        }
        writer.write(systemTime.milliseconds)
        writer.writeString(refusal.utf8.characterSafePrefix(Hello.maximumTextBytes))
        writer.write(refusalCause.rawValue)
        if let release { writer.writeString(release.description) }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        cluster = try reader.readShortText()
        from = try reader.readReplica()
        toNode = try reader.readShortText()
        let disk = try reader.readULID()
        toDisk = disk == .zero ? nil : DiskID(disk)
        incarnation = try reader.read()
        previousIncarnation = try reader.read()
        address = try reader.readShortText()
        protocols = try reader.readRange()
        formats = try reader.readRange()
        systemTime = WallTime(milliseconds: try reader.read())
        refusal = try reader.readShortText()
        // A release that is refused as too old may end here.
        if !reader.isAtEnd { refusalCause = RefusalCause(rawValue: try reader.read()) ?? .other }
        if !reader.isAtEnd { release = Release(try reader.readShortText()) }
    }
}

extension ByteReader {
    fileprivate mutating func readShortText() throws(MalformedBytes) -> String {
        let range = try readStringRange()
        guard range.count <= Hello.maximumTextBytes else {
            throw MalformedBytes("invalid name length of \(range.count) bytes")
        }
        return String(decoding: bytes[range], as: UTF8.self)
    }

    fileprivate mutating func readRange() throws(MalformedBytes) -> ClosedRange<UInt32> {
        let lowest: UInt32 = try read()
        let highest: UInt32 = try read()
        guard lowest <= highest else { throw MalformedBytes("invalid version range") }
        return lowest...highest
    }
}

/// Tracks the incarnation of each known peer, and decides whether to accept a `Hello`.
package struct HelloValidator: Sendable {
    package enum Refusal: Hashable, Sendable, Error {
        case otherCluster(String)
        case ourselves
        /// The `Hello` is addressed to another node, or to another disk of this node. The reply is `NotHere`.
        case notHere
        /// The incarnation is lower than one seen before, which indicates a copied disk or a long-delayed connection.
        case olderProcess(known: UInt64)
        /// Another process with the peer's disk is still connected, from a different address.
        case clone
        /// The operator removed the peer's disk with `baton node forget`.
        case forgotten
        /// A live node of the same name has another disk.
        case nameTaken(by: ReplicaID)
        /// The peer runs a release before `Release.oldestPeer`.
        case tooOld
        case noSharedProtocol(ClosedRange<UInt32>)
        /// The two ends have different active versions. The one that is behind adopts the higher version and sends
        /// `Hello` again.
        case otherVersion(ClosedRange<UInt32>)
    }

    package let me: ReplicaID
    package let cluster: String
    /// The range of cluster versions in this node's own `Hello`.
    package var protocols: ClosedRange<UInt32>
    private var incarnations: [ReplicaID: UInt64] = [:]

    package init(me: ReplicaID, cluster: String, protocols: ClosedRange<UInt32>) {
        self.me = me
        self.cluster = cluster
        self.protocols = protocols
    }

    /// Restores a peer's incarnation that an earlier process of this node had seen.
    package mutating func restorePeer(_ peer: ReplicaID, incarnation: UInt64) {
        incarnations[peer] = max(incarnation, incarnations[peer] ?? 0)
    }

    package func knows(_ peer: ReplicaID) -> Bool { incarnations[peer] != nil }

    /// Validates a `Hello` and records its incarnation. `live` holds the peers that are alive according to gossip.
    package mutating func accept(_ hello: Hello, live: some Collection<ReplicaID>) throws(Refusal) {
        guard hello.cluster == cluster else { throw .otherCluster(hello.cluster) }
        guard hello.from != me else { throw .ourselves }
        guard hello.toNode.isEmpty || hello.toNode == me.node, hello.toDisk ?? me.disk == me.disk else {
            throw .notHere
        }
        guard !hello.isTooOld else { throw .tooOld }
        guard hello.sharedProtocol(with: protocols) != nil else { throw .noSharedProtocol(hello.protocols) }
        guard hello.protocols.lowerBound == protocols.lowerBound else { throw .otherVersion(hello.protocols) }
        if hello.from.node == me.node { throw .nameTaken(by: me) }
        if let other = live.first(where: { $0.node == hello.from.node && $0.disk != hello.from.disk }) {
            throw .nameTaken(by: other)
        }
        if let known = incarnations[hello.from], hello.incarnation < known { throw .olderProcess(known: known) }
        incarnations[hello.from] = hello.incarnation
    }
}
