import TestSupport
import Testing

@testable import Configuration

@Suite("What a reload leaves for the next start", .timeLimited)
struct ConfigurationRestartTests {
    private static let file = """
        {
          node: { name: "a" },
          smtp: { hostname: "relay.example.net", listeners: [{ address: "0.0.0.0:2525" }], relayFrom: ["::1"] },
          upstreams: [{ name: "own", address: ["10.0.1.5:25"] }, { name: "two", address: ["10.0.1.6:25"] }],
          routes: [{ upstreams: ["own"] }], log: { format: "text" }, delivery: { lifetime: "3d" },
          cluster: { listen: "10.0.0.1:7400", peers: ["10.0.0.2:7400"], secretFiles: ["/etc/hostname"], lease: "2s" },
          health: { listen: "0.0.0.0:7481" }, routing: { halfLife: "1h" },
        }
        """

    private func read(_ text: String) throws -> Configuration {
        try #require(Configuration.read(Array(text.utf8)).configuration)
    }

    @Test(
        "each changed setting is named by its key",
        arguments: [
            (#""a""#, #""b""#, ["node.name"]), ("10.0.0.1:7400", "10.0.0.3:7400", ["cluster.listen"]),
            // Taken over at once.
            ("10.0.1.5:25", "10.0.1.7:25", []), (#"upstreams: ["own"]"#, #"upstreams: ["two"]"#, []),
            ("0.0.0.0:2525", "0.0.0.0:2526", []), (#""text""#, #""json""#, []),
            ("relay.example.net", "mail.example.net", []), (#""3d""#, #""2d""#, []), (#""::1""#, #""::2""#, []),
            ("10.0.0.2:7400", "10.0.0.3:7400", []), (#""2s""#, #""3s""#, []), ("7481", "7482", []),
            (#""1h""#, #""2h""#, []),
        ])
    func changes(old: String, new: String, names: [String]) throws {
        let before = try read(Self.file)
        let after = try read(Self.file.replacing(old, with: new))
        #expect(before != after)
        #expect(before.changesRequiringRestart(to: after) == names)
        #expect(before.changesRequiringRestart(to: before) == [])
    }

    @Test(
        "a reload names what changed",
        arguments: [
            ("10.0.1.5:25", "10.0.1.7:25", ["upstreams"]), ("0.0.0.0:2525", "0.0.0.0:2526", ["smtp.listeners"]),
            (#""text""#, #""json""#, ["log.format"]), (#""3d""#, #""2d""#, ["delivery.lifetime"]),
        ])
    func named(old: String, new: String, names: [String]) throws {
        let before = try read(Self.file)
        #expect(before.changes(to: try read(Self.file.replacing(old, with: new))) == names)
        #expect(before.changes(to: before) == [])
    }
}
