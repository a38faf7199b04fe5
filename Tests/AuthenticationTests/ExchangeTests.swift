import TestSupport
import Testing

@testable import Authentication

private let decoy = DecoyPasswordGenerator(secret: Array("secret".utf8), iterations: 4096)
private let ann =
    StoredPassword("pencil case", salt: Array("0123456789abcdef".utf8), iterations: 4096) ?? decoy.password(of: "ann")

private func stored(_ user: String) -> StoredPassword { user == "ann" ? ann : decoy.password(of: user) }

/// Runs a login between a client exchange and a server exchange.
private func login(
    _ mechanism: SASLServerExchange.Mechanism, as client: SASLClientExchange.Mechanism, user: String, password: String
) throws -> (step: SASLServerExchange.Step, client: SASLClientExchange) {
    let server = try #require(SASLServerExchange(mechanism, passwords: stored))
    let client = try #require(SASLClientExchange(client, user: user, secret: password))
    var answer = client.hasInitialResponse ? client.respond(nil) : nil
    for _ in 0..<5 {
        let step = server.step(answer)
        guard case .challenge(let said) = step else { return (step, client) }
        answer = client.respond(said)
    }
    throw SessionError()
}

private struct SessionError: Error {}

@Suite("Logins", .timeLimited)
struct ExchangeTests {
    @Test("PLAIN and LOGIN bring name and password", arguments: [SASLClientExchange.Mechanism.plain, .login])
    func passwords(mechanism: SASLClientExchange.Mechanism) throws {
        let server = try #require(SASLServerExchange.Mechanism(rawValue: mechanism.rawValue))
        let (step, _) = try login(server, as: mechanism, user: "ann", password: "pencil case")
        #expect(step == .verifyPassword("pencil case", user: "ann"))
    }

    @Test("LOGIN answers a server that asks in plain text")
    func plainQuestions() throws {
        let client = try #require(SASLClientExchange(.login, user: "ann", secret: "pencil case"))
        #expect(client.respond("Username:") == "YW5u")
        #expect(client.respond("Password:") == "cGVuY2lsIGNhc2U=")
        #expect(client.isComplete)
    }

    @Test("SCRAM proves the password both ways (RFC 5802 §5)")
    func scram() throws {
        let (step, client) = try login(.scramSHA256, as: .scramSHA256, user: "ann", password: "pencil case")
        guard case .proved("ann", let last) = step else { throw SessionError() }
        #expect(!client.isComplete)
        #expect(client.respond(last) == "")
        #expect(client.isComplete)
    }

    @Test("SCRAM refuses a wrong password, and in the same way a user that there is not", arguments: ["ann", "bob"])
    func wrong(user: String) throws {
        let (step, _) = try login(.scramSHA256, as: .scramSHA256, user: user, password: "wrong")
        #expect(step == .refused(user: user))
    }

    @Test("a client that would bind to TLS, and was not offered it, is refused: somebody stands between (RFC 5802 §6)")
    func downgrade() throws {
        let binding = (type: "tls-exporter", data: [UInt8](repeating: 7, count: 32))
        let honest = try #require(SASLServerExchange(.scramSHA256, binding: binding, passwords: stored))
        // n,,n=ann,r=abcdefgh
        guard case .challenge = honest.step("biwsbj1hbm4scj1hYmNkZWZnaA==") else { throw SessionError() }
        let downgraded = try #require(SASLServerExchange(.scramSHA256, binding: binding, passwords: stored))
        // y,,n=ann,r=abcdefgh
        guard case .refused = downgraded.step("eSwsbj1hbm4scj1hYmNkZWZnaA==") else { throw SessionError() }
    }

    @Test("an answer that is no base64, or none of the mechanism, is malformed", arguments: ["a", "%%%%", "YWJj"])
    func malformed(answer: String) throws {
        let server = try #require(SASLServerExchange(.scramSHA256, passwords: stored))
        #expect(server.step(answer) == .malformed)
    }

    @Test("nobody logs in for somebody else")
    func authorization() throws {
        let server = try #require(SASLServerExchange(.plain, passwords: stored))
        // bob NUL ann NUL pw
        #expect(server.step("Ym9iAGFubgBwdw==") == .refused(user: "ann"))
    }

    @Test("an upstream that wants a processor for hours gets no answer")
    func expensive() throws {
        let client = try #require(SASLClientExchange(.scramSHA256, user: "ann", secret: "pw"))
        _ = client.respond(nil)
        // r=x,s=c2FsdA==,i=2000000000
        #expect(client.respond("cj14LHM9YzJGc2RBPT0saT0yMDAwMDAwMDAw") == nil)
    }
}

@Suite("Stored passwords", .timeLimited)
struct StoredPasswordTests {
    /// The stored password for the example of RFC 7677 §3. Python's hashlib confirms that these keys give its proof.
    private let pencil =
        "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$"
        + "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="

    @Test("the keys are those of RFC 7677")
    func keys() throws {
        let stored = try #require(StoredPassword(text: pencil))
        #expect(StoredPassword("pencil", salt: stored.salt, iterations: 4096) == stored)
        #expect(stored.text == pencil)
        #expect(stored.matches("pencil"))
        #expect(!stored.matches("pencils"))
    }

    @Test("other spellings of the same letters are the same password (RFC 4013)")
    func prepared() throws {
        let stored = try #require(StoredPassword("I\u{AD}X", salt: Array("12345678".utf8), iterations: 4096))
        #expect(stored.matches("IX"))
        #expect(StoredPassword("", salt: Array("12345678".utf8)) == nil)
        #expect(StoredPassword("\u{7}", salt: Array("12345678".utf8)) == nil)
    }

    @Test(
        "what is no stored password is refused",
        arguments: [
            "", "pencil", "SCRAM-SHA-1$4096:W22ZaJ0SNY7soEsUEjb6gQ==$a:b",
            "SCRAM-SHA-256$1:W22ZaJ0SNY7soEsUEjb6gQ==$a:b",
            "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$AAAA:AAAA",
        ])
    func malformed(text: String) { #expect(StoredPassword(text: text) == nil) }

    @Test("a decoy is the same each time, another for each name, and no password fits")
    func decoys() {
        #expect(decoy.password(of: "bob") == decoy.password(of: "bob"))
        #expect(decoy.password(of: "bob").salt != decoy.password(of: "eve").salt)
        #expect(!decoy.password(of: "bob").matches("secret"))
    }

    @Test("a proof is of one password, one user and one hash")
    func proven() {
        var proven = VerifiedPasswordCache(key: Array(repeating: 1, count: 32))
        proven.add("pencil case", of: "ann", stored: ann)
        #expect(proven.contains("pencil case", of: "ann", stored: ann))
        #expect(!proven.contains("pencil", of: "ann", stored: ann))
        #expect(!proven.contains("pencil case", of: "bob", stored: ann))
        #expect(!proven.contains("pencil case", of: "ann", stored: decoy.password(of: "ann")))
    }

    @Test("an unknown user with a name of any length gets a decoy")
    func longName() { #expect(!decoy.password(of: String(repeating: "a", count: 100_000)).matches("password")) }
}

extension StoredPassword {
    fileprivate func matches(_ password: String) -> Bool { match(password, among: [self]) != nil }
}
