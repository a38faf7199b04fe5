/// The AUTH exchange with an upstream (RFC 4954 §4). It chooses the mechanism and sequences the commands. The caller,
/// which has the SASL implementation and the password, computes the responses.
struct ClientLogin: Hashable, Sendable {
    enum Step: Hashable, Sendable {
        case write([UInt8])
        /// The caller must respond to this base64 challenge, or give the initial response if it is nil.
        case needsResponse(mechanism: String, challenge: String?)
        case done
        /// The reply is the upstream's rejection; nil if the login failed for another reason.
        case failed(String, Reply?)
    }

    /// The length limit for the AUTH command, as some servers reject longer ones. A longer initial response waits for the 334.
    private static let maximumCommandLength = 512
    /// No SASL mechanism needs more challenges than this.
    private static let maximumChallenges = 8

    private var mechanism = ""
    /// AUTH has not been sent yet.
    private var needsAuthCommand = true
    /// An initial response that was too long for the AUTH command.
    private var deferredInitialResponse: String?
    private var challengeCount = 0
    /// The mechanism has finished, and has verified the upstream's proof if it requires one.
    private var isComplete = false

    /// - Parameter known: The mechanisms that the caller supports, in order of preference.
    mutating func begin(known: [String], offered: [String]) -> Step {
        guard !offered.isEmpty else {
            return .failed("does not offer AUTH, but a user is configured for this upstream", nil)
        }
        guard let mechanism = known.first(where: offered.contains) else {
            let names = offered.joined(separator: " ")
            return .failed("offers AUTH \(names), but Baton can use only: \(known.joined(separator: " "))", nil)
        }
        self.mechanism = mechanism
        return .needsResponse(mechanism: mechanism, challenge: nil)
    }

    /// - Parameter text: The response in base64. Nil on the first call means that there is no initial response; on a
    ///   later call, that the challenge was invalid and the login is cancelled.
    mutating func answer(_ text: String?, isComplete: Bool) -> Step {
        self.isComplete = isComplete
        guard needsAuthCommand else {
            // `*` cancels the exchange, and the upstream replies 501.
            return .write(Array("\(text ?? "*")\r\n".utf8))
        }
        needsAuthCommand = false
        var command = "AUTH \(mechanism)"
        if let text {
            let response = text.isEmpty ? "=" : text
            if command.utf8.count + response.utf8.count + 3 <= ClientLogin.maximumCommandLength {
                command += " \(response)"
            } else {
                deferredInitialResponse = text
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
        if let response = deferredInitialResponse.take() { return .write(Array("\(response)\r\n".utf8)) }
        challengeCount += 1
        guard challengeCount <= ClientLogin.maximumChallenges else {
            return .failed("sent too many AUTH challenges", nil)
        }
        return .needsResponse(mechanism: mechanism, challenge: String(decoding: reply.text, as: UTF8.self))
    }
}
