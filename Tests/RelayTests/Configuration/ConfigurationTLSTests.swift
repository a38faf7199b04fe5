import EventLoop
import Routing
import TestSupport
import Testing

@testable import Configuration

@Suite("Configuration of TLS", .timeLimited)
struct ConfigurationTLSTests {
    private func read(
        listener: String = #"tls: "optional""#, smtp: String = #"certificateFile: "a", privateKeyFile: "b""#,
        upstream: String = ""
    ) -> Configuration.LoadResult {
        Configuration.read(
            Array(
                """
                { node: { name: "a" },
                  smtp: { hostname: "relay.example.net", relayFrom: ["::1"], \(smtp),
                    listeners: [{ address: "127.0.0.1:25", \(listener) }] },
                  upstreams: [{ name: "own", address: ["mail.example.com:25"], \(upstream) }] }
                """.utf8))
    }

    @Test("certificates, the default first; clients' certificates; an upstream's keys")
    func good() throws {
        let pin = String(repeating: "0b", count: 32)
        let reading = read(
            listener: #"tls: "implicit", clientCaFile: "ca""#,
            smtp: """
                certificateFile: "a", privateKeyFile: "b", certificates: [{ certificateFile: "c", privateKeyFile: "d" }],
                relayFromCertificates: ["App.example.net", "\(pin)"]
                """,
            upstream: #"tls: "required", certificateFile: "e", privateKeyFile: "f", publicKeyPins: ["\#(pin)"]"#)
        #expect(reading.errors.isEmpty)
        let configuration = try #require(reading.configuration)
        #expect(configuration.smtp.allCertificates.map(\.certificate) == ["a", "c"])
        #expect(configuration.smtp.listeners[0].tls == .implicit)
        #expect(configuration.smtp.listeners[0].clientCertificate == .optional)
        let digest = [UInt8](repeating: 0x0b, count: 32)
        #expect(
            configuration.smtp.relayFromCertificates
                == CertificateAllowlist(names: ["app.example.net"], digests: [digest]))
        #expect(configuration.upstreams[0].publicKeyPins == [digest])
        #expect(configuration.upstreams[0].certificateFile == "e")
    }

    @Test(
        "caFile implies verify unless tls is set, and an upgrade notes where that is new",
        arguments: [
            (#"caFile: "ca""#, "verify", true), (#"caFile: "ca", user: "u", passwordFile: "p""#, "verify", false),
            (#"caFile: "ca", tls: "verify""#, "verify", false), (#"caFile: "ca", tls: "required""#, "required", false),
            (#"caFile: "ca", tls: "opportunistic""#, "opportunistic", false), ("", "opportunistic", false),
        ])
    func impliedVerification(settings: String, mode: String, isNew: Bool) {
        let reading = read(upstream: settings)
        #expect(reading.configuration?.upstreams[0].tls.rawValue == mode)
        #expect(reading.upgradeNotes.map(\.path) == (isNew ? ["upstreams[0].caFile"] : []))
    }

    @Test("caFile leaves direct delivery opportunistic, and a node with an IP address and no serverName still starts")
    func impliedVerificationElsewhere() {
        let text = """
            { node: { name: "a" },
              smtp: { hostname: "relay.example.net", relayFrom: ["::1"], listeners: [{ address: "127.0.0.1:25" }] },
              upstreams: [{ name: "direct", type: "mx", caFile: "ca" }, { name: "own", address: ["10.0.0.1:25"], caFile: "ca" }] }
            """
        let reading = Configuration.read(Array(text.utf8))
        #expect(reading.configuration?.upstreams.map(\.tls.rawValue) == ["opportunistic", "verify"])
        #expect(reading.upgradeNotes.map { $0.text.contains("a certificate for 10.0.0.1") } == [true])
    }

    @Test("what contradicts itself is told with its place and the remedy")
    func bad() {
        for (reading, path, text) in [
            (read(smtp: "maximumRecipients: 200"), "smtp.certificateFile", "missing: a listener with TLS needs"),
            (
                read(listener: #"tls: "required", minimumTlsVersion: "1.0""#), "smtp.listeners[0].minimumTlsVersion",
                "a version below 1.2"
            ),
            (
                read(listener: #"tls: "off", clientCertificate: "optional""#), "smtp.listeners[0].clientCertificate",
                "needs TLS"
            ),
            (
                read(listener: #"tls: "required", clientCertificate: "required""#), "smtp.listeners[0].clientCaFile",
                "missing: expected the CA certificates"
            ),
            (
                read(listener: #"tls: "required", clientCertificate: "off", clientCaFile: "x""#),
                "smtp.listeners[0].clientCaFile", "has no effect"
            ),
            (
                read(smtp: #"certificates: [{ certificateFile: "c" }]"#), "smtp.certificates[0].privateKeyFile",
                "missing: certificateFile and privateKeyFile must be set together"
            ),
            (
                read(smtp: #"certificateFile: "a", privateKeyFile: "b", relayFromCertificates: ["x.example"]"#),
                "smtp.relayFromCertificates", "no listener requests client certificates"
            ),
            (
                read(
                    listener: #"tls: "required", clientCertificate: "optional""#,
                    smtp: #"certificateFile: "a", privateKeyFile: "b", relayFromCertificates: ["x.example"]"#),
                "smtp.relayFromCertificates", "names cannot be verified without a CA"
            ),
            (read(upstream: #"certificateFile: "e""#), "upstreams[0].privateKeyFile", "must be set together"),
            (
                read(upstream: #"tls: "verify", publicKeyPins: ["abc"]"#), "upstreams[0].publicKeyPins[0]",
                "expected the SHA-256 of a public key"
            ),
            (
                read(upstream: #"publicKeyPins: ["\#(String(repeating: "0b", count: 32))"]"#),
                "upstreams[0].publicKeyPins", "gives no protection with tls: \"opportunistic\""
            ),
        ] {
            #expect(reading.errors.contains { $0.path == path && $0.text.contains(text) }, "\(path): \(reading.errors)")
        }
    }

    @Test("files that are no certificate, or no key of it, are errors before a node starts", .needs("openssl"))
    func files() throws {
        let directory = try TemporaryDirectory()
        let certificates = TestCertificates(directory: directory)
        let (one, two) = (try certificates.make("one"), try certificates.make("two"))
        var configuration = Configuration.test(directory, upstreams: [])
        configuration.smtp.certificateFile = one.certificate
        configuration.smtp.privateKeyFile = one.key
        #expect(configuration.certificateProblems.isEmpty)
        configuration.smtp.otherCertificates = [one, CertificateFiles(certificate: one.certificate, key: two.key)]
        configuration.smtp.listeners[0].clientCAFile = two.key
        #expect(
            configuration.certificateProblems.map(\.path) == [
                "smtp.certificates[1].certificateFile", "smtp.listeners[0].clientCaFile",
            ])
    }
}
