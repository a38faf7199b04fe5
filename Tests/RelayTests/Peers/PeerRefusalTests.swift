import Cluster
import Foundation
import Primitives
import TestSupport
import Testing

@testable import EventLoop
@testable import Relay

/// Who is not spoken to: one clear line at both ends, and no harm to those who are.
@Suite("Peers that are refused", .timeLimited)
struct PeerRefusalTests {
    private static let other = Array("the secret of some other cluster".utf8)

    @Test("another secret: refused before the first byte of the protocol")
    func wrongSecret() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, secrets: [Self.other], seeds: [a])
            try await until("both have said so") { !a.lines.isEmpty && !b.lines.isEmpty }
            #expect(a.lines == ["peer-refused peer=127.0.0.1 reason=the peer does not have the cluster secret"])
            #expect(
                b.lines == [
                    "refused-by-peer peer=\(a.address) reason=the cluster secrets do not match: compare "
                        + "cluster.secretFiles"
                ])
            #expect(a.happened.isEmpty && b.happened.isEmpty)
            #expect(a.peers.refusals.count == 1 && b.peers.status.first?.dialFailure?.contains("secret") == true)
            a.peers.stop()
            b.peers.stop()
        }
    }

    @Test("a secret is changed without a cut: added everywhere, put first everywhere, the old one removed everywhere")
    func rotation() async throws {
        try await onLoop { loop in
            let (old, new) = (TestPeers.secret, Self.other)
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, seeds: [a])
            try await until("both ways are open") { a.meets(b) && b.meets(a) }
            for secrets in [[old, new], [new, old], [new]] {
                for node in [a, b] {
                    node.peers.replaceSecrets(try ClusterSecrets(secrets, cluster: "c"))
                    // Fresh connections pass at every step, both ways.
                    for (from, to) in [(a, b), (b, a)] {
                        from.forgetEvents()
                        from.peers.probeLiveness(to.id)
                        try await until("the knock is answered") {
                            from.happened.contains { $0.hasPrefix("knocked") }
                        }
                        #expect(from.happened.last == "knocked \(to.id) helloReceived")
                    }
                }
            }
            #expect(a.complaints.isEmpty && b.complaints.isEmpty)
            let late = try TestPeers("c", on: loop, secrets: [old], seeds: [a])
            try await until("the old one is refused") { !late.lines.isEmpty }
            #expect(late.happened.isEmpty)
            for node in [a, b, late] { node.peers.stop() }
        }
    }

    @Test("connections by a secret that was removed end, and who still uses it is named")
    func removedSecret() async throws {
        try await onLoop { loop in
            let (old, new) = (TestPeers.secret, Self.other)
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, seeds: [a])
            let late = try TestPeers("c", on: loop, seeds: [a, b])
            try await until("all have met") {
                a.meets(b) && b.meets(a) && a.meets(late) && b.meets(late) && late.meets(a) && late.meets(b)
            }
            for secrets in [[old, new], [new, old], [new]] {
                for node in [a, b] { node.peers.replaceSecrets(try ClusterSecrets(secrets, cluster: "c")) }
            }
            try await until("c is out") { [a, b].allSatisfy { $0.status(of: late)?.isConnected == false } }
            let words =
                "peer-refused peer=c (127.0.0.1) reason=the peer still uses a secret that is no longer in cluster.secretFiles"
            #expect(a.lines.contains(words) && b.lines.contains(words))
            #expect(a.peers.refusals.contains { $0.remedy.contains("cluster.secretFiles") })
            // The others have made new connections meanwhile: nothing was lost between them.
            try await until("the others meet") { a.meets(b) && b.meets(a) }
            #expect(!a.happened.contains { $0.hasPrefix("disconnected \(b.id)") })
            late.peers.replaceSecrets(try ClusterSecrets([new], cluster: "c"))
            try await until("it is back") { a.meets(late) && late.meets(a) }
            for node in [a, b, late] { node.peers.stop() }
        }
    }

    @Test("a disk that was forgotten is refused, and both ends say so")
    func forgotten() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let gone = ReplicaID(node: "b", disk: DiskID(ULID(high: 1, low: 0x62)))
            a.forgotten = [gone]
            let b = try TestPeers("b", on: loop, seeds: [a])
            #expect(b.id == gone)
            let words =
                "node b was removed (baton node forget) and its copies replaced: give it an empty data directory"
            try await until("both have said so") { !a.complaints.isEmpty && !b.complaints.isEmpty }
            #expect(a.complaints == ["peer-refused peer=b (127.0.0.1) reason=\(words)"])
            #expect(b.complaints == ["refused-by-peer peer=a (\(a.address)) reason=\(words)"])
            #expect(a.peers.refusals.first?.remedy.contains("baton journal export") == true)
            let renewed = try TestPeers("b", disk: 2, on: loop, seeds: [a])
            try await until("with another disk it is welcome") { a.meets(renewed) && renewed.meets(a) }
            for node in [a, b, renewed] { node.peers.stop() }
        }
    }

    @Test(
        "a release that is too old is refused with the remedy",
        arguments: [(1...1, nil), (1...3, nil), (3...3, nil), (4...4, Release("0.4.9"))]
            as [(ClosedRange<UInt32>, Release?)])
    func tooOld(theirs: ClosedRange<UInt32>, release: Release?) async throws {
        try await onLoop { loop in
            let words = "whose release is too old: upgrade it to 0.5.0 or later"
            let old = try TestPeers("b", on: loop) { ($0.protocolVersions, $0.release) = (theirs, release) }
            let a = try TestPeers("a", on: loop, seeds: [old])
            try await until("a has dialed") { !a.complaints.isEmpty }
            #expect(a.complaints.allSatisfy { $0.hasSuffix("node a refuses node b, \(words)") })
            #expect(a.peers.refusals.first?.remedy.contains("baton cluster finalize 4") == true)
            let dialer = try await RawPeer(a, on: loop)
            let answer = try await dialer.greet(a) { ($0.protocols, $0.release) = (theirs, release) }
            #expect(answer.refusal == "node a refuses node raw, \(words)")
            try await until("a logs it") { a.complaints.contains { $0.hasSuffix(answer.refusal) } }
            #expect(a.happened.isEmpty, "it adopts no version from such a peer")
            dialer.connection.close()
            for node in [a, old] { node.peers.stop() }
        }
    }

    @Test("a supported release is accepted, also if it does not announce itself", arguments: ["", "0.5.0", "0.10.0"])
    func supportedRelease(release: String) async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, seeds: [a]) { $0.release = Release(release) }
            try await until("both ways are open") { a.meets(b) && b.meets(a) }
            #expect(a.complaints.isEmpty && b.complaints.isEmpty)
            for node in [a, b] { node.peers.stop() }
        }
    }

    @Test("another cluster with the same secret")
    func wrongCluster() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, cluster: "d", seeds: [a])
            try await until("both have said so") { !a.lines.isEmpty && !b.lines.isEmpty }
            #expect(
                a.lines == [
                    "peer-refused peer=127.0.0.1 reason=the peer's cluster is not named 'c': compare cluster.name"
                ])
            #expect(
                b.lines == [
                    "refused-by-peer peer=\(a.address) reason=the peer's cluster is not named 'd': compare "
                        + "cluster.name"
                ])
            #expect(a.happened.isEmpty && b.happened.isEmpty)
            a.peers.stop()
            b.peers.stop()
        }
    }

    @Test("two nodes of one name: the later one hears it from everyone")
    func sameName() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, seeds: [a])
            try await until("both ways are open") { a.meets(b) && b.meets(a) }
            a.live = [a.id, b.id]
            b.live = [a.id, b.id]
            let double = try TestPeers("a", disk: 2, on: loop, seeds: [b, a])
            try await until("all have said so") {
                !a.complaints.isEmpty && !b.complaints.isEmpty && double.complaints.count == 2
            }
            let words = "two nodes with different data directories are named a: rename the newer one"
            #expect(b.complaints == ["peer-refused peer=a (127.0.0.1) reason=\(words)"])
            #expect(a.complaints == ["peer-refused peer=a (127.0.0.1) reason=\(words)"])
            #expect(double.complaints.contains("refused-by-peer peer=b (\(b.address)) reason=\(words)"))
            #expect(double.happened.isEmpty && !b.happened.contains { $0.hasPrefix("disconnected") })
            #expect(a.meets(b) && b.meets(a))
            #expect((b.peers.refusals + double.peers.refusals).allSatisfy { $0.cause == .nameTaken })
            for node in [a, b, double] { node.peers.stop() }
        }
    }

    @Test("a former disk that is looked for is no fault; another node at a wrong address is one")
    func lookedFor() async throws {
        try await onLoop { loop in
            let b = try TestPeers("b", on: loop)
            for (name, cause) in [("b", Hello.RefusalCause.otherDisk), ("c", .other)] {
                let a = try TestPeers("a", on: loop)
                a.peers.addKnownPeer(ReplicaID(node: name, disk: DiskID(ULID(high: 9, low: 9))), address: b.address)
                try await until("it is turned away") { !a.peers.refusals.isEmpty }
                #expect(a.peers.refusals.allSatisfy { $0.cause == cause })
                a.peers.stop()
            }
            b.peers.stop()
        }
    }

    @Test("a node that came back with a new disk is not taken for the old one")
    func newDisk() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, seeds: [a])
            try await until("both ways are open") { a.meets(b) && b.meets(a) }
            let address = b.target
            b.peers.stop()
            let wiped = try TestPeers("b", disk: 2, on: loop, incarnation: 30) { $0.listen = address }
            try await until("both ways are open") { a.meets(wiped) && wiped.meets(a) }
            #expect(a.status(of: b)?.isConnected == false)
            a.peers.send(pulse, to: b.id)
            a.peers.send(everyMessage[1], to: wiped.id)
            try await until("what was meant for it has come") { !wiped.received.isEmpty }
            #expect(wiped.received == [everyMessage[1]])
            a.peers.stop()
            wiped.peers.stop()
        }
    }

    @Test("no common version, clocks far apart")
    func versionsAndClocks() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let newer = try await RawPeer(a, on: loop)
            let answer = try await newer.greet(a) { $0.protocols = 5...6 }
            #expect(
                answer.refusal == "node raw supports protocol versions 5 to 6, node a 4 to 4: upgrade the older one")
            try await newer.untilEnd()
            newer.connection.close()
            try await until("it is said here too") { a.lines.contains { $0.contains(answer.refusal) } }
            a.forgetLines()
            let ahead = try await RawPeer(a, on: loop)
            #expect(try await ahead.greet(a) { $0.systemTime = $0.systemTime + .minutes(10) }.refusal.isEmpty)
            try await until("it is said") { !a.complaints.isEmpty }
            #expect(
                a.complaints.count == 1
                    && a.complaints[0].hasPrefix("clock-apart peer=raw reason=the peer's wall clock is "))
            #expect(a.complaints[0].hasSuffix("ahead of this node's: synchronize both with NTP"))
            #expect((590...610).contains(a.peers.status.first?.clockOffset?.inSeconds ?? 0))
            // Once it is put right a repeated greeting says so, both ways.
            ahead.connection.write(Wire.encode(RawPeer.hello(to: a)))
            try await until("it is known") { abs(a.peers.status.first?.clockOffset?.inSeconds ?? 99) < 5 }
            a.peers.sendHelloToAllPeers()
            guard case .hello(let again)? = try await ahead.next() else { throw TestFailure("no greeting") }
            #expect(again.from == a.id && again.refusal.isEmpty)
            ahead.connection.close()
            a.peers.stop()
        }
    }

    @Test("of a version that becomes active who is ready hears first; others change to it before they are spoken to")
    func versionActive() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop) { $0.protocolVersions = 4...5 }
            let b = try TestPeers("b", on: loop, seeds: [a]) { $0.protocolVersions = 4...5 }
            let c = try TestPeers("c", on: loop, seeds: [a]) { $0.protocolVersions = 4...5 }
            let old = try TestPeers("d", on: loop, seeds: [a]) { $0.protocolVersions = 4...4 }
            try await until("all have met") { [b, c, old].allSatisfy { a.meets($0) && $0.meets(a) } }
            for node in [b, c, old] { node.forgetEvents() }
            a.peers.switchVersions(5...5, with: [b.id])
            a.peers.send(everyMessage[1], to: b.id)
            try await until("what was sent after it has come") { !b.received.isEmpty }
            #expect(Set(b.happened) == ["version 5"])
            try await until("c learns it") { c.happened.contains("version 5") }
            try await until("the older one is refused, and says why") {
                old.lines.contains {
                    $0.contains("node d supports protocol versions 4 to 4, node a 5 to 5: upgrade the")
                }
            }
            #expect(!a.meets(c) && !a.meets(old))
            c.peers.switchVersions(5...5, with: [])
            try await until("c is spoken to again") { a.meets(c) && c.meets(a) }
            // It passes by itself: nobody has to hear of it.
            #expect(!(a.complaints + c.complaints).contains { $0.contains("writes version") })
            for node in [a, b, c, old] { node.peers.stop() }
        }
    }

    @Test("a node that hears of a new version in its refusal changes to it, and complains of nothing")
    func versionFollowed() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop) { $0.protocolVersions = 4...5 }
            let b = try TestPeers("b", on: loop, seeds: [a]) { $0.protocolVersions = 4...5 }
            b.followsVersion = true
            try await until("both have met") { a.meets(b) && b.meets(a) }
            a.peers.switchVersions(5...5, with: [])
            try await until("they have met again") { b.happened.contains("version 5") && a.meets(b) && b.meets(a) }
            #expect(!(a.complaints + b.complaints).contains { $0.contains("writes version") })
            for node in [a, b] { node.peers.stop() }
        }
    }

    @Test("a member of an existing cluster does not adopt the version of an unknown node")
    func versionOfUnknownNode() async throws {
        try await onLoop { loop in
            let member = try TestPeers("a", on: loop) { $0.protocolVersions = 4...5 }
            member.peers.isNewCluster = { false }
            let joiner = try TestPeers("b", on: loop, seeds: [member]) { $0.protocolVersions = 5...5 }
            try await until("the member reports it") {
                member.complaints.contains { $0.contains("node b uses cluster version 5, which node a has not") }
            }
            #expect(!member.happened.contains("version 5"))
            for node in [member, joiner] { node.peers.stop() }
        }
    }

    @Test("a probe learns a node's version, and leaves no trace there", arguments: [3, 4] as [UInt32])
    func probe(version: UInt32) async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop) { $0.protocolVersions = version...4 }
            let me = ReplicaID(node: "b", disk: DiskID(ULID(high: 1, low: 2)))
            let probe = PeerProbe(as: me, of: "c", secrets: try ClusterSecrets([TestPeers.secret], cluster: "c"))
            let address = try #require(HostPort(text: a.address))
            #expect(try await probe.ask(address) == .running(node: "a", version: version))
            #expect(a.complaints.isEmpty && a.happened.isEmpty)
            a.peers.stop()
            #expect(try await probe.ask(address) == .absent)
        }
    }

    // MARK: Rubbish

    /// Sends bytes to a fresh connection, and waits for its end.
    private func throwAt(_ target: TestPeers, on loop: Loop, _ bytes: [UInt8]) async throws {
        let connection = try await Connection.connect(to: target.target, on: loop, deadline: soon())
        connection.write(bytes)
        do { while try await connection.readMore(deadline: soon()) { connection.input.consumeAll() } } catch {}
        connection.close()
    }

    @Test("plain text, rubbish, a silent visitor: one line each, nothing else")
    func rubbish() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            let b = try TestPeers("b", on: loop, seeds: [a])
            try await until("both ways are open") { a.meets(b) && b.meets(a) }
            a.forgetLines()
            for _ in 0..<3 { try await throwAt(a, on: loop, Array("GET / HTTP/1.0\r\n\r\n".utf8)) }
            try await until("it is said") { a.lines.count == 1 }
            #expect(
                a.lines[0].hasPrefix("peer-refused peer=127.0.0.1 reason=the peer does not use the Baton protocol ("))
            // Whoever connects and goes was only looking.
            let visitor = try await Connection.connect(to: a.target, on: loop, deadline: soon())
            visitor.close()
            try await throwAt(a, on: loop, [])
            try await until("the silent one is logged") { a.lines.count > 1 }
            #expect(a.lines.last == "peer-refused peer=127.0.0.1 reason=the peer did not finish the handshake")
            var random = SeededRandom(seed: 3)
            for _ in 0..<20 {
                try await throwAt(a, on: loop, (0..<2000).map { _ in UInt8.random(in: 0...255, using: &random) })
            }
            #expect(a.meets(b) && b.meets(a))
            #expect(a.peers.handshakingCount == 0)
            a.peers.stop()
            b.peers.stop()
        }
    }

    @Test("who knows the secret and speaks no sense: oversized, damaged, out of turn")
    func nonsense() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop)
            var damaged = try Wire.encode(pulse)
            damaged[damaged.count - 1] ^= 1
            let oversized: [UInt8] = [0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0, 3]
            // Before the greeting, and after it.
            for (bytes, words) in [
                (try Wire.encode(pulse), "a message before the greeting"),
                (oversized, "invalid message length of 2147483647 bytes"),
            ] {
                let raw = try await RawPeer(a, on: loop)
                raw.connection.write(bytes)
                try await raw.untilEnd()
                raw.connection.close()
                #expect(a.lines.last == "peer-refused peer=127.0.0.1 reason=protocol error: \(words)")
            }
            #expect(a.happened.isEmpty)
            for (bytes, words) in [
                (oversized, "invalid message length of 2147483647 bytes"), (damaged, "message checksum mismatch"),
            ] {
                a.forgetLines()
                a.forgetEvents()
                let raw = try await RawPeer(a, on: loop)
                _ = try await raw.greet(a)
                raw.connection.write(try Wire.encode(everyMessage[1]) + bytes + Wire.encode(pulse))
                try await raw.untilEnd()
                raw.connection.close()
                try await until("the end is told") { a.happened == ["greeted raw 5", "disconnected raw closedByUs"] }
                #expect(a.complaints.contains("peer-refused peer=raw reason=protocol error: \(words)"))
            }
            #expect(a.received == [everyMessage[1], everyMessage[1]])
            a.peers.stop()
        }
    }

    @Test("connections that say nothing make room for those that do")
    func halfOpen() async throws {
        try await onLoop { loop in
            let a = try TestPeers("a", on: loop) { $0.limits.maximumConcurrentHandshakes = 4 }
            var silent: [Connection] = []
            for _ in 0..<10 { silent.append(try await .connect(to: a.target, on: loop, deadline: soon())) }
            try await until("all are accepted") { a.peers.handshakingCount == 4 }
            for connection in silent.prefix(6) {
                await #expect(throws: ConnectionError.self) {
                    while try await connection.readMore(deadline: soon()) {}
                }
            }
            #expect(a.complaints.count == 1)
            let b = try TestPeers("b", on: loop, seeds: [a])
            try await until("both ways are open") { a.meets(b) && b.meets(a) }
            for connection in silent { connection.close() }
            a.peers.stop()
            b.peers.stop()
        }
    }
}
