import Foundation
import Primitives
import TestSupport
import Testing

@testable import EventLoop

@Suite("connections whose sockets move to a pool of loops", .timeLimited)
struct LoopPoolTests {
    private static func bytes(_ count: Int, seed: Int = 0) -> [UInt8] {
        (0..<count).map { UInt8(truncatingIfNeeded: ($0 &* 31) >> 3 &+ seed) }
    }

    private func withPool(_ body: @escaping @Sendable (isolated Loop, LoopPool) async throws -> Void) async throws {
        let pool = try LoopPool(count: 8)
        try await onLoop { loop in
            defer { pool.stop(from: loop) }
            try await body(loop, pool)
        }
    }

    /// The client's socket is in the pool.
    private func pooledPair(on loop: Loop, _ pool: LoopPool) async throws -> Pair {
        let pair = try await Pair(on: loop)
        pair.client.workerPool = pool
        try #require(pair.client.moveToPool() != nil)
        return pair
    }

    @Test("short plaintext stays on its loop, and a large transfer moves both ends without loss or reordering")
    func moving() async throws {
        try await withPool { loop, pool in
            let pair = try await Pair(on: loop)
            (pair.client.workerPool, pair.server.workerPool) = (pool, pool)
            try await pair.client.say("EHLO")
            #expect(try await pair.server.takeText(4) == "EHLO")
            #expect(pair.client.proxy == nil && pair.server.proxy == nil)
            let pieces = [10, 300_000, 5, 20_000, 1].map { Self.bytes($0, seed: $0) }
            for piece in pieces { pair.client.write(piece) }
            #expect(try await pair.server.take(pieces.joined().count) == Array(pieces.joined()))
            #expect(pair.client.proxy != nil && pair.server.proxy != nil)
            pair.client.close()
            #expect(try await pair.server.readMore(deadline: soon()) == false)
            pair.close()
        }
    }

    @Test("many TLS connections echo at once, and both ends agree on the channel binding", .needs("openssl"))
    func tls() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        let (server, client) = (try certificates.server(), try TLSClientContext(authorityFile: certificates.authority))
        try await withPool { loop, pool in
            var (tasks, echoed) = ([Task<Void, Never>](), 0)
            for number in 0..<24 {
                let pair = try await Pair(on: loop)
                (pair.client.workerPool, pair.server.workerPool) = (pool, pool)
                let serving = loop.spawnLocal {
                    await #expect(throws: Never.self) {
                        try await pair.server.startTLS(server: server, deadline: soon())
                        try await pair.server.echo()
                    }
                }
                let asking = loop.spawnLocal {
                    await #expect(throws: Never.self) {
                        try await pair.client.startTLS(
                            client: client, serverName: "mail.example", verify: .full, deadline: soon())
                        for size in [1, 70_000, 100] {
                            let piece = Self.bytes(size, seed: number)
                            pair.client.write(piece)
                            if try await pair.client.take(size) == piece { echoed += 1 }
                        }
                        let ends = try await (pair.client.channelBinding()?.data, pair.server.channelBinding()?.data)
                        #expect(ends.0 != nil && ends.0 == ends.1 && pair.client.tls?.verified == true)
                        await pair.client.closeGracefully(deadline: soon())
                    }
                }
                tasks += [serving, asking]
            }
            for task in tasks { await task.value }
            #expect(echoed == 24 * 3)
        }
    }

    @Test("a failed handshake closes the connection, and says why", .needs("openssl"))
    func failedHandshake() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        try await withPool { loop, pool in
            let pair = try await Pair(on: loop)
            pair.server.workerPool = pool
            try await pair.client.say("EHLO in the clear\r\n")
            let error = await #expect(throws: ConnectionError.self) {
                try await pair.server.startImplicitTLS(server: try certificates.server(), deadline: soon())
            }
            #expect(error?.description.hasPrefix("TLS failed") == true && pair.server.closeReason == error)
        }
    }

    @Test("the pool reads nothing ahead, and a timeout loses nothing")
    func readsOnRequest() async throws {
        try await withPool { loop, pool in
            let pair = try await pooledPair(on: loop, pool)
            await #expect(throws: ConnectionError.timedOut) {
                try await pair.client.readMore(deadline: Clock.instant() + .milliseconds(10))
            }
            let sent = Self.bytes(100_000) + [UInt8](repeating: 0, count: 32 << 20)
            pair.server.write(sent)
            await #expect(throws: ConnectionError.timedOut) {
                try await pair.server.flush(deadline: Clock.instant() + .milliseconds(300))
            }
            #expect(try await pair.client.readMore(deadline: soon()))
            #expect(pair.client.unread <= BufferPool.bufferSize)
            #expect(try await pair.client.take(100_000) == Array(sent.prefix(100_000)))
            pair.close()
        }
    }

    @Test("output behind a slow reader is sent only if its condition still holds then", arguments: [true, false])
    func sendCondition(staysTrue: Bool) async throws {
        try await withPool { loop, pool in
            let pair = try await pooledPair(on: loop, pool)
            let content = [UInt8](repeating: 0x78, count: 32 << 20)
            var isTrue = true
            pair.client.write(content)
            pair.client.sendCondition = { _ in isTrue }
            pair.client.write([0x2e])
            // Outlasts the first permit.
            await #expect(throws: ConnectionError.timedOut) {
                try await pair.client.flush(deadline: Clock.instant() + SocketProxy.sendPermitDuration * 3)
            }
            isTrue = staysTrue
            var (count, hasDot) = (0, false)
            while !hasDot, try await pair.server.readMore(deadline: soon()) {
                count += pair.server.unread
                hasDot = pair.server.input.withUnreadBytes { $0.last == 0x2e }
                pair.server.input.consumeAll()
            }
            #expect(hasDot == staysTrue && (count == content.count + 1) == staysTrue)
            pair.close()
        }
    }

    @Test("work on the socket's loop gets the unread input, and leaves the rest")
    func withSocket() async throws {
        try await withPool { loop, pool in
            let pair = try await pooledPair(on: loop, pool)
            try await pair.server.say("DATA first ")
            #expect(try await pair.client.takeText(5) == "DATA ")
            try await pair.server.say("second QUIT")
            @Sendable func takeContent(_ socket: Connection) async throws(ConnectionError) -> String {
                while socket.unread < 17 { _ = try await socket.readMore(deadline: soon()) }
                defer { socket.input.consume(13) }
                return loop.isCurrent
                    ? "" : socket.input.withUnreadBytes { String(decoding: $0.prefix(13), as: UTF8.self) }
            }
            #expect(try await pair.client.runOnSocketLoop(takeContent) == "first second ")
            #expect(try await pair.client.takeText(4) == "QUIT")
            pair.close()
        }
    }

    @Test("closing sends the last reply and ends a waiting flush, and a peer's end is reported without a read")
    func ends() async throws {
        try await withPool { loop, pool in
            let polite = try await pooledPair(on: loop, pool)
            polite.client.write(Array("421".utf8))
            polite.client.close()
            #expect(try await polite.server.takeText(3) == "421")

            let stuck = try await pooledPair(on: loop, pool)
            stuck.client.write([UInt8](repeating: 0, count: 32 << 20))
            loop.scheduleTimer(at: Clock.instant() + .milliseconds(20)) { stuck.client.close() }
            await #expect(throws: ConnectionError.closed) { try await stuck.client.flush(deadline: soon()) }

            let deserted = try await pooledPair(on: loop, pool)
            var hasEnded = false
            deserted.client.whenPeerEnds = { hasEnded = true }
            deserted.server.close()
            try await loop.turn { hasEnded }
            for pair in [polite, stuck, deserted] { pair.close() }
        }
    }
}
