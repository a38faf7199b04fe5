import Foundation
import Primitives
import TestSupport
import Testing

@testable import EventLoop

/// The result of a handshake on each side: its TLS parameters, or its error.
private struct Shaken: Sendable {
    var client: Result<TLSInfo, ConnectionError>
    var server: Result<TLSInfo, ConnectionError>

    var clientInfo: TLSInfo? { try? client.get() }
    var serverInfo: TLSInfo? { try? server.get() }
}

private func outcome(_ connection: Connection, _ go: () async throws(ConnectionError) -> Void) async
    -> Result<TLSInfo, ConnectionError>
{
    do throws(ConnectionError) {
        try await go()
    } catch {
        return .failure(error)
    }
    return connection.tls.map { .success($0) } ?? .failure(.closed)
}

/// Runs successive handshakes, each on a new connection to the same listener. After each, a byte is echoed so that the
/// client receives its session tickets.
private func shake(
    _ count: Int = 1, server: TLSServerContext, clients: ClientCertificatePolicy? = nil, client: TLSClientContext,
    name: String?, verify: TLSVerification = .full
) async throws -> [Shaken] {
    let results = Box<[Shaken]>([])
    try await onLoop { loop in
        let listener = try Listener(address: loopback, on: loop)
        for _ in 0..<count {
            let outer = try await Connection.connect(to: listener.boundAddress, on: loop, deadline: soon())
            let inner = try await listener.accept()
            let served = Box<Result<TLSInfo, ConnectionError>>(.failure(.closed))
            let serving = loop.spawnLocal {
                served.set(
                    await outcome(inner) { () async throws(ConnectionError) in
                        try await inner.startTLS(server: server, clients: clients, deadline: soon())
                    })
                if (try? served.value.get()) != nil { try? await inner.echo() }
            }
            let mine = await outcome(outer) { () async throws(ConnectionError) in
                try await outer.startTLS(client: client, serverName: name, verify: verify, deadline: soon())
            }
            if (try? mine.get()) != nil {
                try? await outer.say("x")
                _ = try? await outer.take(1)
            }
            outer.close()
            await serving.value
            inner.close()
            results.change { $0.append(Shaken(client: mine, server: served.value)) }
        }
        listener.close()
    }
    return results.value
}

@Suite(.timeLimited)
struct TLSServerTests {
    @Test(
        "the certificate is chosen by the name that the client asks for (RFC 6066 §3)", .needs("openssl"),
        arguments: [
            ("mail.example", "mail.example"), ("mx.example", "mx.example"), ("MX.Example", "mx.example"),
            ("a.wild.example", "*.wild.example"), ("a.b.wild.example", "mail.example"),
            ("wild.example", "mail.example"), ("other.example", "mail.example"), (nil, "mail.example"),
        ])
    func serverName(_ asked: String?, _ shown: String) async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        let server = try TLSServerContext([
            CertificateFiles(certificate: certificates.certificate, key: certificates.key),
            try certificates.issue("mx.example", for: "DNS:mx.example,DNS:mail.example"),
            try certificates.issue("wild", for: "DNS:*.wild.example"),
        ])
        let client = try TLSClientContext(authorityFile: certificates.authority)
        let shaken = try await shake(server: server, client: client, name: asked, verify: .none)
        #expect(shaken[0].clientInfo?.peerCertificate?.dnsNames.first == shown)
    }

    @Test("a client's certificate is vouched for, or proves nothing, or is required", .needs("openssl"))
    func clientCertificates() async throws {
        let (certificates, others) = (try Certificates(), try Certificates())
        defer {
            certificates.remove()
            others.remove()
        }
        let server = try TLSServerContext([
            CertificateFiles(certificate: certificates.certificate, key: certificates.key),
            try certificates.issue("mx.example", for: "DNS:mx.example"),
        ])
        func client(_ files: CertificateFiles?) throws -> TLSClientContext {
            try TLSClientContext(authorityFile: certificates.authority, certificate: files)
        }
        let known = try certificates.issue("app", for: "DNS:app.example")
        let stranger = try others.issue("app", for: "DNS:app.example")
        let optional = try ClientCertificatePolicy(.optional, authorityFile: certificates.authority)
        let required = try ClientCertificatePolicy(.required, authorityFile: certificates.authority)
        for (files, check, isServed, isVerified) in [
            (known, optional, true, true), (known, required, true, true), (stranger, optional, true, false),
            (stranger, required, false, false), (nil, optional, true, false), (nil, required, false, false),
            (known, try ClientCertificatePolicy(.optional, authorityFile: nil), true, false), (known, nil, true, false),
        ] as [(CertificateFiles?, ClientCertificatePolicy?, Bool, Bool)] {
            // The second handshake resumes the session, and must count as verified too.
            let context = try client(files)
            for name in ["mail.example", "mx.example"] {
                for shaken in try await shake(2, server: server, clients: check, client: context, name: name) {
                    #expect((shaken.serverInfo != nil) == isServed, "\(name)")
                    #expect((shaken.serverInfo?.verified ?? false) == isVerified, "\(name)")
                    if isServed, check != nil, files != nil {
                        #expect(shaken.serverInfo?.peerCertificate?.dnsNames == ["app.example"])
                    }
                }
            }
        }
        // Check the server's error, because the client may see the rejection only at its next read (RFC 8446 §4.4.2.4).
        let refused = try await shake(
            server: server, clients: required, client: try client(stranger), name: "mail.example")
        #expect(throws: ConnectionError.self) { try refused[0].server.get() }
        if case .failure(let error) = refused[0].server {
            #expect(error.description.contains("the client's certificate is not trusted"))
        }
    }

    @Test("a session goes on with the next connection to the same server, with the same demands", .needs("openssl"))
    func resumption() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        let server = try certificates.server()
        let client = try TLSClientContext(authorityFile: certificates.authority)
        let three = try await shake(3, server: server, client: client, name: "mail.example")
        #expect(three.map { $0.clientInfo?.resumed } == [false, true, true])
        #expect(three.allSatisfy { $0.clientInfo?.verified == true && $0.clientInfo?.peerCertificate != nil })
        // Another port counts as another server, so the earlier session is not offered.
        let elsewhere = try await shake(server: server, client: client, name: "mail.example")
        #expect(elsewhere[0].clientInfo?.resumed == false)
    }

    @Test("sessions are kept apart by demand, given out once, and bounded", .needs("openssl"))
    func sessions() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        let client = try TLSClientContext(authorityFile: certificates.authority)
        _ = try await shake(1, server: try certificates.server(), client: client, name: "mail.example")
        #expect(client.sessions.count == 1)
        let key = try #require(client.sessions.keys.first)
        var other = key
        other.verification = .none
        #expect(client.sessions.takeSession(for: other) == nil)
        let session = try #require(client.sessions.takeSession(for: key))
        #expect(session.isSingleUse && client.sessions.takeSession(for: key) == nil)
        for _ in 0..<20 { client.sessions.store(session, for: key) }
        #expect(client.sessions.count == TLSSessionCache.maximumSessionsPerServer)
        for port in 0..<UInt16(TLSSessionCache.maximumServers + 10) {
            other.peer = .ip(.v4(0x7F00_0001), port: port)
            client.sessions.store(session, for: other)
        }
        #expect(client.sessions.count == TLSSessionCache.maximumServers)
        client.sessions.forget(other)
        #expect(client.sessions.takeSession(for: other) == nil)
    }

    @Test(
        "what has been read already is the beginning of a handshake that nothing in the clear came before",
        .needs("openssl"))
    func ahead() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        let (server, client) = (try certificates.server(), try TLSClientContext(authorityFile: certificates.authority))
        try await onLoop { loop in
            let pair = try await Pair(on: loop)
            let inner = pair.server
            let serving = loop.spawnLocal {
                // The whole ClientHello is in our buffer, not in the socket.
                _ = try? await inner.readMore(deadline: soon())
                #expect(inner.unread > 100)
                try? await inner.startImplicitTLS(server: server, deadline: soon())
                try? await inner.echo()
            }
            try await pair.client.startTLS(client: client, serverName: "mail.example", verify: .full, deadline: soon())
            try await pair.client.say("hello")
            #expect(try await pair.client.takeText(5) == "hello")
            pair.close()
            await serving.value
        }
    }

    @Test("handshakes of clients have a bounded part of each turn of the loop, in the order in which they came")
    func turns() async throws {
        try await onLoop { loop in
            let core = loop.core
            let order = Box<[Int]>([])
            #expect(core.handshakeBudget.canStartHandshake)
            core.handshakeBudget.spend(HandshakeBudget.timePerTurn)
            #expect(!core.handshakeBudget.canStartHandshake)
            let turn = core.turnNumber
            let tasks = (0..<5).map { number in
                loop.spawnLocal {
                    await withUnsafeContinuation { core.handshakeBudget.enqueueWaiter($0) }
                    order.change { $0.append(number) }
                    // Two such handshakes use up a turn's budget.
                    core.handshakeBudget.spend(HandshakeBudget.timePerTurn / 2)
                }
            }
            for task in tasks { await task.value }
            #expect(order.value == [0, 1, 2, 3, 4])
            #expect(core.turnNumber - turn >= 3)
        }
    }

    @Test(
        "digests as people copy them",
        arguments: [
            String(repeating: "0b", count: 32), String(repeating: "0B", count: 32),
            Array(repeating: "0B", count: 32).joined(separator: ":"), "CwsLCwsLCwsLCwsLCwsLCwsLCwsLCwsLCwsLCwsLCws=",
            "sha256//CwsLCwsLCwsLCwsLCwsLCwsLCwsLCwsLCwsLCwsLCws=",
        ])
    func digests(_ text: String) {
        #expect(TLSCertificate.parseDigest(text) == [UInt8](repeating: 0x0b, count: 32))
        #expect(TLSCertificate.parseDigest(String(text.dropLast())) == nil)
    }

    @Test("an encrypted key is an error, and no question to the terminal", .needs("openssl"))
    func encryptedKey() throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        try certificates.openssl(["ec", "-in", "key.pem", "-aes128", "-passout", "pass:secret", "-out", "locked.key"])
        let locked = certificates.directory.appending(path: "locked.key").path
        let error = #expect(throws: TLSConfigurationError.self) {
            _ = try TLSServerContext(certificateFile: certificates.certificate, keyFile: locked)
        }
        #expect(error?.description.hasPrefix("\(locked): no usable private key") == true)
    }
}
