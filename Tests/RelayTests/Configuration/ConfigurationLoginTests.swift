import Authentication
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Configuration
@testable import Submission

private let hash = StoredPassword("pencil", salt: Array("0123456789abcdef".utf8), iterations: 4096)?.text ?? ""

private func read(listener: String = "", smtp: String = "", upstream: String = "") -> Configuration.LoadResult {
    let text = """
        {
          node: { name: "a" },
          smtp: { hostname: "relay.example.net", certificateFile: "a.pem", privateKeyFile: "a.key", relayFrom: ["::1"], \(smtp)
            listeners: [{ address: "0.0.0.0:2525", \(listener) }] },
          upstreams: [{ name: "own", address: ["mail.example.com:25"], \(upstream) }],
        }
        """
    return Configuration.read(Array(text.utf8), directory: "/etc/baton")
}

@Suite("Logins in the configuration", .timeLimited)
struct ConfigurationLoginTests {
    @Test("a listener takes logins under TLS, unless the file says otherwise by name")
    func listener() throws {
        let users = #"usersFile: "users.json5","#
        let reading = read(listener: #"tls: "required", authentication: "required""#, smtp: users)
        let smtp = try #require(reading.configuration).smtp
        #expect(smtp.listeners[0].authentication == .required)
        #expect(smtp.usersFile == "/etc/baton/users.json5")
        #expect(reading.warnings == [])
        let clear = read(listener: #"authentication: "optional""#, smtp: users)
        #expect(clear.errors.first?.text.hasPrefix("needs TLS, or passwords are sent unencrypted") == true)
        let named = read(listener: #"authentication: "optional", authenticationWithoutTls: true"#, smtp: users)
        #expect(named.errors == [])
        #expect(named.warnings.map(\.path) == ["smtp.listeners[0].authenticationWithoutTls"])
        // Its users can come from `baton user add`.
        #expect(read(listener: #"tls: "required", authentication: "required""#).errors == [])
    }

    @Test("the logins of the example work once their marks are gone")
    func example() throws {
        let keys = [
            "{ address: \"0.0.0.0:2587\"", "usersFile:", "certificateFile: \"relay", "privateKeyFile: \"relay", "user:",
        ]
        let lines = Configuration.example.split(separator: "\n", omittingEmptySubsequences: false).map { line in
            keys.contains { line.contains("// \($0)") }
                ? String(line.replacing("// ", with: "", maxReplacements: 1)) : String(line)
        }
        let reading = Configuration.read(Array(lines.joined(separator: "\n").utf8))
        #expect(reading.errors == [] && reading.warnings == [])
        let configuration = try #require(reading.configuration)
        #expect(configuration.smtp.listeners.last?.authentication == .required)
        #expect(configuration.upstreams[0].login?.user == "relay")
    }

    @Test("an upstream with a user is verified, unless the file says otherwise")
    func upstream() throws {
        let reading = read(upstream: #"user: "relay", passwordFile: "own.password""#)
        let upstream = try #require(reading.configuration).upstreams[0]
        #expect(upstream.tls == .verify)
        #expect(upstream.login == UpstreamLogin(user: "relay", secret: .password(file: "/etc/baton/own.password")))
    }

    @Test(
        "what is wrong with an upstream's login",
        arguments: [
            (#"user: "relay""#, "passwordFile"), (#"passwordFile: "a""#, "user"),
            (#"user: "relay", passwordFile: "a", tokenFile: "b""#, "tokenFile"),
            (#"user: "relay", passwordFile: "a", tls: "opportunistic""#, "tls"),
        ])
    func wrong(upstream: String, key: String) {
        #expect(read(upstream: upstream).errors.map(\.path) == ["upstreams[0].\(key)"])
    }

    @Test("a users' file has a line for each user")
    func users() throws {
        let report = ConfigurationReport()
        let text = """
            { ann: { password: "\(hash)", senders: ["ann@example.com", "example.org", "*.example.net"], messagesPerHour: 5 },
              "app": { password: "\(hash)", senders: "*", recipientsPerHour: 10, maximumMessageSize: "1MiB" } }
            """
        let users = UsersFile.read(Array(text.utf8), report)
        #expect(report.errors == [])
        let ann = try #require(users["ann"])
        #expect(ann.limits == HourlyUserQuota.Limits(messages: 5))
        func owns(_ user: User, _ address: String) -> Bool {
            PermittedSenders(user.senders).contains(Address(parsed: Array(address.utf8)))
        }
        for own in ["ann@example.com", "Ann@Example.com", "x@example.org", "x@a.example.net"] {
            #expect(owns(ann, own))
        }
        for other in ["bob@example.com", "x@a.example.org", "x@example.net", "ann@example.com@evil.example"] {
            #expect(!owns(ann, other))
        }
        #expect(PermittedSenders(ann.senders).contains(nil))
        #expect(owns(try #require(users["app"]), "anybody@anywhere.example"))
    }

    @Test(
        "what is wrong with a users' file is told by its place",
        arguments: [
            ("{}", ""), (#"{ ann: { password: "pencil", senders: "*" } }"#, "ann.password"),
            (#"{ ann: { senders: "*" } }"#, "ann.password"), ("{ ann: { password: \"\(hash)\" } }", "ann.senders"),
            ("{ ann: { password: \"\(hash)\", senders: \"a b\" } }", "ann.senders"),
            ("{ \"an n\": { password: \"\(hash)\", senders: \"*\" } }", "an n"),
            ("{ ann: { password: \"\(hash)\", senders: \"*\", sender: \"*\" } }", "ann.sender"),
        ])
    func wrongUsers(text: String, path: String) {
        let report = ConfigurationReport()
        _ = UsersFile.read(Array(text.utf8), report)
        #expect(report.errors.map(\.path) == [path])
    }
}
