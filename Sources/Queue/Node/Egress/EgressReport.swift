internal import Primitives

/// The gossip record in which a node asks its peers for help with upstreams that it cannot use. By publishing the record, even an
/// empty one, a node announces that it supports egress failover.
package struct EgressReport: Hashable, Sendable {
    static let gossipKey = "egress"

    /// Says that mail waits on this node for an upstream that it cannot use. Peers without recent contact probe that upstream.
    struct ProbeRequest: Hashable, Sendable {
        var upstream: String
        /// With direct delivery, the domain to probe; otherwise empty.
        var domain: String
    }

    /// This node is about to release a journal or has just done so, and the successor should be the first to claim it.
    struct SuccessorNomination: Hashable, Sendable {
        var journal: JournalID
        var epoch: UInt64
        var successor: String
        /// The next owner immediately retries the recipients that were deferred at these upstreams.
        var upstreamsToRetry: [String]
    }

    var probeRequests: [ProbeRequest] = []
    var nominations: [SuccessorNomination] = []

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(probeRequests.count))
        for request in probeRequests {
            writer.writeString(request.upstream)
            writer.writeString(request.domain)
        }
        writer.writeVarint(UInt64(nominations.count))
        for nomination in nominations {
            writer.write(nomination.journal.ulid)
            writer.writeVarint(nomination.epoch)
            writer.writeString(nomination.successor)
            writer.writeVarint(UInt64(nomination.upstreamsToRetry.count))
            for upstream in nomination.upstreamsToRetry { writer.writeString(upstream) }
        }
        return writer.bytes
    }
}

extension EgressReport {
    /// Nil if the record is malformed. Trailing bytes are ignored, so that later versions can append fields.
    package init?(_ value: [UInt8]) {
        var reader = ByteReader(value)
        do {
            // Every item consumes input, so the record's length bounds these loops.
            for _ in 0..<(try reader.readVarint()) {
                probeRequests.append(ProbeRequest(upstream: try reader.readText(), domain: try reader.readText()))
            }
            for _ in 0..<(try reader.readVarint()) {
                var nomination = SuccessorNomination(
                    journal: JournalID(try reader.readULID()), epoch: try reader.readVarint(),
                    successor: try reader.readText(), upstreamsToRetry: [])
                for _ in 0..<(try reader.readVarint()) { nomination.upstreamsToRetry.append(try reader.readText()) }
                nominations.append(nomination)
            }
        } catch {
            return nil
        }
    }
}
