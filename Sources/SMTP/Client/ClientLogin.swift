/// AUTH on a connection to an upstream (RFC 4954 §4): which mechanism, and whose turn it is. What the answers are is the
/// shell's matter, which has the mechanism and the password.
struct ClientLogin: Hashable, Sendable {
    enum Step: Hashable, Sendable {
        case write([UInt8])
        /// The shell is to answer this, in base64; nil: it speaks first.
        case ask(mechanism: String, challenge: String?)
        case done
        /// With the reply that refused it; without one the upstream cannot be logged in to.
        case failed(String, Reply?)
    }

    /// A longer command is not taken everywhere: the response then waits for the upstream's 334.
    private static let maximumCommand = 512
    /// No mechanism needs more.
    private static let maximumChallenges = 8

    private var mechanism = ""
    /// AUTH has not been said yet.
    private var isNew = true
    /// The first response, when it did not fit.
    private var held: String?
    private var challenges = 0
    /// The mechanism has nothing more to say, and is content with what the upstream proved.
    private var isComplete = false

    /// - Parameter known: What the shell can do, the best first.
    mutating func begin(known: [String], offered: [String]) -> Step {
        guard !offered.isEmpty else {
            return .failed("does not offer AUTH, but a user is configured for this upstream", nil)
        }
        guard let mechanism = known.first(where: offered.contains) else {
            let names = offered.joined(separator: " ")
            return .failed("offers AUTH \(names), but Baton can use only: \(known.joined(separator: " "))", nil)
        }
        self.mechanism = mechanism
        return .ask(mechanism: mechanism, challenge: nil)
    }

    /// - Parameter text: In base64; nil when there is none: as the first, the upstream speaks first, later the challenge was
    ///   wrong and the login is given up.
    mutating func answer(_ text: String?, isComplete: Bool) -> Step {
        self.isComplete = isComplete
        guard isNew else {
            // The upstream answers 501 to it.
            return .write(Array("\(text ?? "*")\r\n".utf8))
        }
        isNew = false
        var command = "AUTH \(mechanism)"
        if let text {
            let response = text.isEmpty ? "=" : text
            if command.utf8.count + response.utf8.count + 3 <= ClientLogin.maximumCommand {
                command += " \(response)"
            } else {
                held = text
            }
        }
        return .write(Array("\(command)\r\n".utf8))
    }

    mutating func handle(_ reply: Reply) -> Step {
        if reply.isSuccess {
            guard isComplete else {
                return .failed(
                    "accepted the login without proving that it knows the password, as \(mechanism) requires", nil)
            }
            return .done
        }
        guard reply.code == 334 else { return .failed("rejected the login (\(mechanism))", reply) }
        if let response = held.take() { return .write(Array("\(response)\r\n".utf8)) }
        challenges += 1
        guard challenges <= ClientLogin.maximumChallenges else { return .failed("sent too many AUTH challenges", nil) }
        return .ask(mechanism: mechanism, challenge: String(decoding: reply.text, as: UTF8.self))
    }
}
