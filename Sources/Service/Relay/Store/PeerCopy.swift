internal import Cluster
internal import EventLoop
internal import Node
internal import Primitives
internal import Store

/// A peer's copy of the opt-outs or the rules, from which this node fills its own. Confined to the loop.
///
/// A request names the source, and may have a digest. The response has the copy's state, and the records after that digest.
struct PeerCopy {
    private static let typeByte: UInt8 = 6
    private static let timeout = Duration.seconds(2)
    private static let syncPollInterval = Duration.milliseconds(50)

    let source: StopSource
    let peer: ReplicaID
    let host: NodeHost

    /// Nil if the peer does not respond.
    func state() async -> CompletenessMark.State? { await ask()?.state }

    /// Returns whether this node's disk now has the whole copy.
    func fetch() async -> Bool {
        let isFetched = source == .optOuts ? await host.storeHost.catchUp(with: peer.node) : await fetchRecords()
        // The peer may have found damage only now, as it read its whole file.
        guard isFetched, let state = await state() else { return false }
        return state != .lost
    }

    /// The ordinary exchange is not enough: after one new write of a node, it takes that node's earlier writes for granted.
    private func fetchRecords() async -> Bool {
        var request = RecordsDigest(heads: [])
        repeat {
            guard let (state, part) = await ask(request), state != .lost else { return false }
            let records = part?.records ?? []
            host.feed(.recordsCopied(records))
            guard host.withNode({ $0.hasRecords(records) }) else { return false }
            request.afterKeyHash = part?.upToKeyHash
        } while request.afterKeyHash != nil
        guard await RecordsBarrier(host).wait(for: peer, until: .stored) else { return false }
        let deadline = Clock.instant() + PeerCopy.timeout
        while !host.withNode({ $0.areRecordsSynced }) {
            guard Clock.instant() < deadline, await host.sleepWhileRunning(PeerCopy.syncPollInterval) else {
                return false
            }
        }
        return true
    }

    private func ask(_ digest: RecordsDigest? = nil) async -> (state: CompletenessMark.State, part: RecordsDelta?)? {
        var writer = ByteWriter()
        writer.write(PeerCopy.typeByte)
        writer.write(source.rawValue)
        digest?.write(to: &writer)
        guard let answer = await host.peerRequests.ask(peer, writer.bytes, timeout: PeerCopy.timeout) else {
            return nil
        }
        // A node of 0.5.0 refuses the request. It has no marks, and uses its copy as if it were complete.
        guard answer.first == PeerCopy.typeByte else { return (.complete, nil) }
        var reader = ByteReader(Array(answer.dropFirst()))
        do throws(MalformedBytes) {
            guard let state = CompletenessMark.State(rawValue: try reader.read()) else { return nil }
            return (state, reader.isAtEnd ? nil : try RecordsDelta(from: &reader))
        } catch {
            host.log("store-failed", .error, [.init("reason", "invalid copy from \(peer.node): \(error.reason)")])
            return nil
        }
    }

    /// Returns nil for any other request.
    static func answer(_ request: [UInt8], _ host: NodeHost) -> [UInt8]? {
        guard request.count >= 2, request[0] == typeByte, let source = StopSource(rawValue: request[1]) else {
            return nil
        }
        var writer = ByteWriter()
        writer.write(typeByte)
        writer.write(host.stopSources.stateForPeers(of: source).rawValue)
        var reader = ByteReader(Array(request.dropFirst(2)))
        guard !reader.isAtEnd else { return writer.bytes }
        // An unreadable request gets no state, which counts as no response.
        guard let digest = try? RecordsDigest(from: &reader) else { return [typeByte] }
        host.withNode { $0.recordsDelta(for: digest) }?.write(to: &writer)
        return writer.bytes
    }
}
