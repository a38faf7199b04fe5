import Primitives
import Relay
import TestSupport
import Testing

@testable import Commands
@testable import Configuration

@Suite("baton setup", .timeLimited)
struct SetupTests {
    private let hosts = ["a.example.com", "10.0.0.2", "c.example.com"]

    private func member(_ words: String...) throws -> SetupOptionApplier {
        var options = SetupOptionApplier(
            arguments: try Arguments(words, setupCommands.flatMap(\.options)), directory: "/nonexistent",
            file: try SetupTemplate.relayConfiguration(isMember: true, hostname: "b.example.com"))
        try ClusterPlan(hosts: hosts, ownHost: "10.0.0.2").write(to: &options.file, directory: options.directory)
        try options.apply()
        return options
    }

    @Test("an invitation contains all settings or none; other text is refused")
    func invitation() throws {
        var options = try member("--upstream", "smtp.example.com:465", "--relay-from", "10.0.0.20")
        var (full, plain) = (Invitation(hosts: hosts, secret: "s"), Invitation(hosts: hosts, secret: "s"))
        try full.includeSettings(of: options)
        #expect(try Invitation(text: full.base64Encoded).configuration(for: member()).bytes == options.file.bytes)
        try options.file.set("upstreams.0.weight", to: 2)
        try plain.includeSettings(of: options)
        #expect(!plain.hasSettings)
        for text in ["", "rubbish", "e30=", Invitation(hosts: [], secret: "").base64Encoded] {
            #expect(throws: UsageError.self) { try Invitation(text: text) }
        }
    }

    @Test("what it writes is a configuration of that host, whatever was typed")
    func configuration() throws {
        let user = #"a "quoted" \\ user"#
        let file = try member("--upstream", "smtp.example.com:587", "--user", user, "--password-file", "p").file
        let configuration = try #require(Configuration.read(file.bytes).configuration)
        #expect(configuration.node.name == "node-10-0-0-2" && file.string("cluster.advertise") == "10.0.0.2:7400")
        #expect(configuration.upstreams.first?.login?.user == user)
        #expect(configuration.senderReputation.policy == .hold)
    }

    @Test("the packaged file is a placeholder, and only the operator's comments are kept from it")
    func packagedFile() throws {
        let text = try repositoryFile("ops/packaging/baton.json5")
        for placeholder in [text + "// mine", "// mine"] {
            let existing = try ExistingConfiguration(Array(placeholder.utf8))
            var new = try ConfigurationEditor(Array("{}".utf8))
            try existing.copyComments(to: &new)
            #expect(existing.isPlaceholder && String(decoding: new.bytes, as: UTF8.self) == "{}\n// mine\n")
        }
        #expect(try !ExistingConfiguration(Array(text.replacing("2525", with: "25").utf8)).isPlaceholder)
    }

    @Test("behind a balancer a node listens to it, and tells it whether it is ready")
    func balancer() throws {
        let file = try member("--balancer", "10.0.0.9").file
        #expect(file.has("smtp.listeners.0", ["address": "0.0.0.0:2525", "tls": "off", "proxyProtocol": ["10.0.0.9"]]))
        #expect(Configuration.read(file.bytes).configuration?.health.listen != nil)
    }
}
