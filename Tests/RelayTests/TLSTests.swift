import Foundation
import Node
import Primitives
import Routing
import TestSupport
import Testing

@testable import Configuration
@testable import EventLoop
@testable import Relay
@testable import SMTPServer

/// Self-made certificates by the `openssl` command, in a test's directory.
struct TestCertificates {
    let directory: TemporaryDirectory

    /// Signs itself, and so is its own authority. `names` as in `DNS:mail.test,IP:127.0.0.1`.
    func make(_ name: String, for names: String = "DNS:mail.test,IP:127.0.0.1") throws -> CertificateFiles {
        let files = CertificateFiles(
            certificate: "\(directory.path)/\(name).pem", key: "\(directory.path)/\(name).key")
        let process = Process()
        process.executableURL = tool("openssl")
        process.arguments = [
            "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90", "-subj",
            "/CN=\(name)", "-addext", "subjectAltName=\(names)", "-keyout", files.key, "-out", files.certificate,
        ]
        process.standardError = FileHandle.nullDevice
        try process.run()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else { throw TestFailure("openssl makes no certificate") }
        return files
    }
}

extension Configuration {
    fileprivate mutating func show(_ files: CertificateFiles, _ mode: Listener.TLSMode) {
        smtp.certificateFile = files.certificate
        smtp.privateKeyFile = files.key
        smtp.listeners[0].tls = mode
    }
}

private let body = Array("\r\nsecret\r\n".utf8)

extension TestClient {
    fileprivate func shakeHands(
        trusting authority: CertificateFiles, name: String = "mail.test", showing own: CertificateFiles? = nil
    ) async throws {
        try await connection.startTLS(
            client: try TLSClientContext(authorityFile: authority.certificate, certificate: own), serverName: name,
            verify: .full, deadline: soon())
    }

    /// Greeting, EHLO, STARTTLS and EHLO again.
    fileprivate func beginWithTLS(trusting authority: CertificateFiles, showing own: CertificateFiles? = nil)
        async throws
    {
        try await begin()
        #expect(try await ask("STARTTLS").hasPrefix("220 "))
        try await shakeHands(trusting: authority, showing: own)
        #expect(try await ask("EHLO client.test").contains("STARTTLS") == false)
    }
}

@Suite("TLS on both sides", .timeLimited)
struct RelayTLSTests {
    @Test(
        "from a client to a relay and on to the next, by STARTTLS and from the first byte, with verified certificates",
        .needs("openssl"),
        arguments: [Configuration.Listener.TLSMode.required, .implicit])
    func chain(_ mode: Configuration.Listener.TLSMode) async throws {
        let directory = try TemporaryDirectory()
        let files = try TestCertificates(directory: directory).make("relay")
        let sink = try await TestSink()
        var last = Configuration.test(directory, upstreams: [sink.address])
        last.node.dataDirectory = directory.path + "/last"
        last.show(files, mode)
        // The first relay may send by its certificate alone.
        last.smtp.relayFrom = []
        last.smtp.listeners[0].clientCertificate = .required
        last.smtp.listeners[0].clientCAFile = files.certificate
        last.smtp.relayFromCertificates.names = ["mail.test"]
        let second = try NodeRunner(last, options: .test)
        var configuration = Configuration.test(directory, upstreams: [try await second.untilReady()])
        configuration.upstreams[0].tls = .verify
        configuration.upstreams[0].implicitTLS = mode == .implicit
        configuration.upstreams[0].caFile = files.certificate
        configuration.upstreams[0].certificateFile = files.certificate
        configuration.upstreams[0].privateKeyFile = files.key
        configuration.upstreams[0].publicKeyPins = [
            try #require(TLSCertificate(file: files.certificate)).publicKeyDigest
        ]
        configuration.show(files, mode == .implicit ? .implicit : .optional)
        let first = try NodeRunner(configuration, options: .test)
        let address = try await first.untilReady()
        try await onLoop { loop in
            let client = try await TestClient(address, on: loop)
            if mode == .implicit {
                try await client.shakeHands(trusting: files)
                try await client.begin()
            } else {
                try await client.beginWithTLS(trusting: files)
            }
            #expect(try await client.send(body).hasPrefix("250 "))
        }
        try await sink.until(1)
        #expect(sink.messages[0].text.components(separatedBy: "with ESMTPS").count == 3)
        let status = await first.handle.status().upstreams.first
        #expect(status?.tls?.hasPrefix("TLSv1.3, TLS_") == true && status?.tls?.contains(", verified") == true)
        await first.stop()
        await second.stop()
        sink.stop()
    }

    @Test("behind a balancer's header the client's handshake begins, in the same packet or later", .needs("openssl"))
    func behindBalancer() async throws {
        let directory = try TemporaryDirectory()
        let files = try TestCertificates(directory: directory).make("relay")
        try await withNode {
            $0.show(files, .implicit)
            $0.smtp.listeners[0].proxyProtocol = [AddressRange("127.0.0.0/8")].compactMap { $0 }
            $0.smtp.relayFrom = [AddressRange("203.0.113.0/24")].compactMap { $0 }
        } _: { loop, address, _, sink in
            for isFlushed in [false, true] {
                let client = try await TestClient(address, on: loop)
                client.connection.write(Array("PROXY TCP4 203.0.113.5 10.0.0.1 4711 465\r\n".utf8))
                if isFlushed { try await client.connection.flush(until: .empty, deadline: soon()) }
                try await client.shakeHands(trusting: files)
                try await client.begin()
                #expect(try await client.send(body).hasPrefix("250 "))
            }
            try await sink.until(2)
            #expect(sink.messages.allSatisfy { $0.text.contains("([203.0.113.5])") })
        }
    }

    @Test(
        "what a client's connection carries in the clear behind STARTTLS is never read as a command (CVE-2011-0411)",
        .needs("openssl"),
        arguments: [
            "RSET\r\n", "EHLO evil.test\r\n", "MAIL FROM:<a@example.com>\r\nRCPT TO:<b@example.net>\r\nDATA\r\n",
            "NOO", "\r\n", "AUTH PLAIN AGEAYg==\r\n",
        ])
    func injection(_ injected: String) async throws {
        let directory = try TemporaryDirectory()
        let files = try TestCertificates(directory: directory).make("relay")
        try await withNode {
            $0.show(files, .optional)
            $0.smtp.listeners[0].malformed = .reject
        } _: { loop, address, _, _ in
            let client = try await TestClient(address, on: loop)
            try await client.begin()
            #expect(try await client.ask("MAIL FROM:<before@example.com>").hasPrefix("250 "))
            #expect(try await client.ask("RSET").hasPrefix("250 "))
            // In one packet, so that the server has read it before it shakes hands.
            #expect(try await client.ask("STARTTLS\r\n" + injected.dropLast(2)).hasPrefix("220 "))
            try await client.shakeHands(trusting: files)
            // EHLO is forgotten, and the only reply is to the only command.
            #expect(try await client.ask("MAIL FROM:<a@example.com>").hasPrefix("503 "))
            #expect(try await client.ask("EHLO client.test").hasPrefix("250-relay.test"))
            #expect(try await client.ask("NOOP").hasPrefix("250 "))
            client.connection.close()
        }
    }

    @Test(
        "a reload takes a renewed certificate and drops no session; a bad one keeps the old in force and is a problem",
        .needs("openssl"))
    func reload() async throws {
        let directory = try TemporaryDirectory()
        let certificates = TestCertificates(directory: directory)
        let old = try certificates.make("old")
        let new = try certificates.make("new")
        let (live, key) = ("\(directory.path)/live.pem", "\(directory.path)/live.key")
        @Sendable func put(_ certificate: String, _ keyFile: String) throws {
            for (from, to) in [(certificate, live), (keyFile, key)] {
                try Data(contentsOf: URL(filePath: from)).write(to: URL(filePath: to))
            }
        }
        try put(old.certificate, old.key)
        let settings = Configuration.test(directory, upstreams: [loopback])
        try await withNode {
            $0.show(CertificateFiles(certificate: live, key: key), .optional)
        } _: {
            loop, address, runner, _ in
            var changed = settings
            changed.show(CertificateFiles(certificate: live, key: key), .optional)
            let open = try await TestClient(address, on: loop)
            try await open.beginWithTLS(trusting: old)
            // Not its key: nothing changes.
            try put(new.certificate, old.key)
            await #expect(throws: TLSConfigurationError.self) {
                _ = try await runner.handle.reload(changed)
            }
            try await TestClient(address, on: loop).beginWithTLS(trusting: old)
            try put(new.certificate, new.key)
            _ = try await runner.handle.reload(changed)
            try await TestClient(address, on: loop).beginWithTLS(trusting: new)
            #expect(
                await runner.handle.certificates().map(\.certificate.fingerprint) == [
                    TLSCertificate(file: new.certificate)?.fingerprint ?? []
                ])
            #expect(try await open.ask("NOOP").hasPrefix("250 "))
        }
    }

    @Test(
        "a certificate gives the right to relay by its fingerprint, or by a name that an authority vouches for",
        .needs("openssl"))
    func rights() async throws {
        let directory = try TemporaryDirectory()
        let certificates = TestCertificates(directory: directory)
        let server = try certificates.make("relay")
        let listed = try certificates.make("listed", for: "DNS:listed.test")
        let named = try certificates.make("named", for: "DNS:app.test")
        let forged = try certificates.make("forged", for: "DNS:app.test")
        let other = try certificates.make("other", for: "DNS:other.test")
        let authorities = "\(directory.path)/clients.pem"
        let both = try [named, other].map { try String(contentsOfFile: $0.certificate, encoding: .utf8) }.joined()
        try both.write(toFile: authorities, atomically: true, encoding: .utf8)
        try await withNode {
            $0.show(server, .optional)
            $0.smtp.relayFrom = []
            $0.smtp.listeners[0].clientCertificate = .optional
            $0.smtp.listeners[0].clientCAFile = authorities
            $0.smtp.relayFromCertificates.names = ["app.test"]
            $0.smtp.relayFromCertificates.digests = [TLSCertificate(file: listed.certificate)?.fingerprint ?? []]
        } _: { loop, address, _, _ in
            for (own, code) in [(listed, "250 "), (named, "250 "), (forged, "550 "), (other, "550 "), (nil, "550 ")] {
                let client = try await TestClient(address, on: loop)
                try await client.beginWithTLS(trusting: server, showing: own)
                #expect(try await client.send(body).hasPrefix(code), "\(own?.certificate ?? "none")")
            }
        }
    }

    @Test("no published sequence smuggles a message in, however TLS records cut it", .needs("openssl"))
    func smuggling() async throws {
        let directory = try TemporaryDirectory()
        let files = try TestCertificates(directory: directory).make("relay")
        try await withNode {
            $0.show(files, .required)
            $0.smtp.listeners[0].malformed = .reject
        } _: { loop, address, _, sink in
            let client = try await TestClient(address, on: loop)
            try await client.beginWithTLS(trusting: files)
            try await smuggle(into: client)
            #expect(try await client.send(Array("\r\nhonest\r\n".utf8)).hasPrefix("250 "))
            try await sink.until(1)
            #expect(sink.messages.allSatisfy { $0.text.hasSuffix("honest\r\n") })
        }
    }

    @Test(
        "an upstream whose certificate is not trusted, or has another key than the pinned one, gets no mail",
        .needs("openssl"))
    func untrusted() async throws {
        let directory = try TemporaryDirectory()
        let files = try TestCertificates(directory: directory).make("relay")
        let sink = try await TestSink()
        var last = Configuration.test(directory, upstreams: [sink.address])
        last.node.dataDirectory = directory.path + "/last"
        last.show(files, .optional)
        let second = try NodeRunner(last, options: .test)
        let next = try await second.untilReady()
        for mode in [Upstream.TLSMode.verify, .required] {
            var configuration = Configuration.test(directory, upstreams: [next])
            configuration.node.dataDirectory = "\(directory.path)/\(mode)"
            configuration.upstreams[0].tls = mode
            if mode == .required { configuration.upstreams[0].publicKeyPins = [[UInt8](repeating: 1, count: 32)] }
            let first = try NodeRunner(configuration, options: .test)
            let address = try await first.untilReady()
            try await onLoop { loop in
                let client = try await TestClient(address, on: loop)
                try await client.begin()
                #expect(try await client.send(body).hasPrefix("250 "))
            }
            let reason = mode == .verify ? "certificate" : "pinned"
            try await until("the upstream is down") {
                await first.handle.status().upstreams.first?.failure?.contains(reason) == true
            }
            #expect(await first.handle.status().queue.messages == 1)
            await first.stop()
        }
        #expect(sink.count == 0)
        await second.stop()
        sink.stop()
    }

    @Test("handshakes have a bound, must hurry well before it, and are refused at it")
    func handshakes() {
        var handshakes = TLSHandshakeLimiter()
        for number in 1...TLSHandshakeLimiter.maximumConcurrent {
            let timeout =
                number > TLSHandshakeLimiter.maximumConcurrent / 2
                ? TLSHandshakeLimiter.overloadTimeout : TLSHandshakeLimiter.timeout
            #expect(handshakes.begin() == timeout)
        }
        #expect(handshakes.begin() == nil && handshakes.refusedCount == 1)
        handshakes.end(isDone: false)
        #expect(handshakes.begin() == TLSHandshakeLimiter.overloadTimeout && handshakes.failedCount == 1)
    }
}
