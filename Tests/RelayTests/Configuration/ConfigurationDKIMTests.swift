import Foundation
import SMTP
import TestSupport
import Testing

@testable import Configuration

private func read(_ dkim: String, upstream: String = "10.0.1.5:25") -> Configuration.LoadResult {
    let text = """
        {
          node: { name: "a" },
          smtp: { hostname: "relay.example.net", listeners: [{ address: "0.0.0.0:2525" }], relayFrom: ["::1"] },
          upstreams: [{ name: "own", address: ["\(upstream)"] }],
          dkim: [\(dkim)],
        }
        """
    return Configuration.read(Array(text.utf8), directory: "/etc/baton")
}

@Suite("Configuration of DKIM keys", .timeLimited)
struct ConfigurationDKIMTests {
    @Test("keys are read with their places")
    func values() throws {
        let entry =
            #"{ domain: "Example.NET", selector: "s1", keyFile: "k", subdomains: true, unsignedFields: "Date" }"#
        let key = try #require(read(entry).configuration?.dkim.first)
        #expect(key.domain == "example.net")
        #expect(key.keyFile == "/etc/baton/k")
        #expect(key.signsSubdomains)
        #expect(key.unsignedFields == ["date"])
    }

    @Test(
        "what is wrong is named with its place",
        arguments: [
            ("{}", "dkim[0].domain: line 5: missing"),
            (#"{ domain: "a b", selector: "s", keyFile: "k" }"#, "dkim[0].domain"),
            (#"{ domain: "a.example", selector: "s_1", keyFile: "k" }"#, "dkim[0].selector"),
            (#"{ domain: "a.example", selector: "s", keyFile: "k", unsignedFields: ["From"] }"#, "From must be signed"),
            (
                #"{ domain: "a.example", selector: "s", keyFile: "k", unsignedFields: ["X-Mailer"] }"#,
                "is never signed"
            ),
            (
                #"{ domain: "a.example", selector: "s", keyFile: "k" }, { domain: "A.example", selector: "s", keyFile: "l" }"#,
                "listed twice"
            ),
        ])
    func errors(dkim: String, words: String) {
        let errors = read(dkim).errors.map(\.description)
        #expect(errors.contains { $0.contains(words) }, "\(errors)")
    }

    @Test("an upstream that replaces signed fields is warned of")
    func replaced() {
        let host = "email-smtp.eu-west-1.amazonaws.com:587"
        let entry = #"{ domain: "a.example", selector: "s", keyFile: "k" }"#
        #expect(read(entry, upstream: host).warnings.contains { $0.text.contains("Amazon SES") })
        #expect(!read(entry).warnings.contains { $0.text.contains("Amazon SES") })
    }

    @Test("a key file is refused when others can read it, or when it holds no key")
    func files() throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: "baton-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let path = folder.appending(path: "key").path
        var configuration = Configuration()
        configuration.dkim = [.init(domain: "a.example", selector: "s", keyFile: path)]
        func problems(_ bytes: [UInt8], mode: Int) throws -> (errors: [String], warnings: [String]) {
            try Data(bytes).write(to: URL(filePath: path))
            try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: path)
            let found = configuration.readDomainKeys()
            return (found.errors.map(\.text), found.warnings.map(\.text))
        }
        #expect(configuration.readDomainKeys().errors.first?.text.contains("cannot be read") == true)
        let good = try #require(SigningKey.generate(.ed25519)).pem
        #expect(try problems(good, mode: 0o644).errors.first?.contains("every user") == true)
        #expect(try problems(Array("nothing".utf8), mode: 0o600).errors.first?.contains("no private key") == true)
        let short = try #require(SigningKey.generate(.rsa, bits: 1024)).pem
        #expect(try problems(short, mode: 0o600).warnings.first?.contains("1024 bits") == true)
        let fine = try problems(good, mode: 0o600)
        #expect(fine.errors == [] && fine.warnings == [])
        #expect(configuration.domainKeys.keys(for: "a.example").map(\.selector) == ["s"])
    }
}
