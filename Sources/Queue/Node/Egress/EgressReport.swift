internal import Primitives

/// The gossip record in which a node asks its peers for help with upstreams that it cannot use.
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

    /// After a handover, the upstream has accepted from this node a recipient that it had refused from the former owner.
    struct Rescue: Hashable, Sendable {
        var journal: JournalID
        var upstream: String
        /// The start of the refusal, with its codes.
        var refusal: String

        init(journal: JournalID, upstream: String, refusal: String) {
            (self.journal, self.upstream, self.refusal) = (journal, upstream, refusal.truncated(toBytes: 10))
        }
    }

    var probeRequests: [ProbeRequest] = []
    var nominations: [SuccessorNomination] = []
    /// Since 0.5.0.
    var rescues: [Rescue] = []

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
        if !rescues.isEmpty { writer.writeVarint(UInt64(rescues.count)) }
        for rescue in rescues {
            writer.write(rescue.journal.ulid)
            writer.writeString(rescue.upstream)
            writer.writeString(rescue.refusal)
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
            for _ in 0..<(reader.isAtEnd ? 0 : try reader.readVarint()) {
                rescues.append(
                    Rescue(
                        journal: JournalID(try reader.readULID()), upstream: try reader.readText(),
                        refusal: try reader.readText()))
            }
        } catch {
            return nil
        }
    }
}
