internal import CLinux
internal import EventLoop
internal import SMTP

/// The delivery status of one message's recipients.
struct SendmailOutcome {
    struct Rejection {
        var address: String
        var reply: Reply

        var description: String { "\(address) is refused: \(reply)" }
    }

    private(set) var acceptedCount = 0
    private(set) var rejected: [Rejection] = []
    var pendingRecipients: [String] = []
    /// Why the recipients in `pendingRecipients` have not been accepted yet.
    var deferralReason = ""
    /// The waiting recipients are in a new spool file.
    var isSpooled = false
    /// No server answered.
    var areAllServersUnreachable = false
    /// Lines for standard error.
    var diagnostics: [String] = []
    private var hasMalformedAddress = false

    /// The recipients that were neither accepted nor spooled.
    var unhandledRecipients: [String] { (isSpooled ? [] : pendingRecipients) + rejected.map(\.address) }

    /// The exit status. It is 0 if any recipient was accepted or is waiting, because a caller that retried would send duplicates.
    var exitStatus: Int32 {
        guard acceptedCount == 0, pendingRecipients.isEmpty, !rejected.isEmpty else { return 0 }
        return hasMalformedAddress ? EX_DATAERR : EX_UNAVAILABLE
    }

    mutating func reject(_ address: String, _ reply: Reply) {
        let rejection = Rejection(address: address, reply: reply)
        rejected.append(rejection)
        diagnostics.append(rejection.description)
    }

    /// Drops duplicates and rejects malformed recipients, or all of them if the sender is malformed.
    mutating func rejectMalformedAddresses(sender: String) {
        let recipients = pendingRecipients
        var seen: Set<String> = []
        pendingRecipients = []
        for recipient in recipients where seen.insert(recipient).inserted {
            let senderError = sender.isEmpty ? nil : Self.syntaxError(in: sender)
            if let reply = senderError.map({ Reply(553, 5, 1, 7, "malformed sender \(sender): \($0)") })
                ?? Self.syntaxError(in: recipient).map({ Reply(553, 5, 1, 3, "malformed address: \($0)") })
            {
                hasMalformedAddress = true
                reject(recipient, reply)
            } else {
                pendingRecipients.append(recipient)
            }
        }
    }

    private static func syntaxError(in address: String) -> String? {
        do {
            _ = try Address(path: address.utf8, isLenient: true)
            return nil
        } catch {
            return error.text
        }
    }

    /// The reply to apply to all waiting recipients, if the server gave the same policy rejection (X.7.X, such as relaying denied)
    /// to every RCPT until it hung up. Servers delay such replies, so trying a long list in full would take hours.
    private static func commonPolicyRejection(in outcomes: [RecipientResult.Outcome]) -> RecipientResult.Outcome? {
        guard case .failed(let reply)? = outcomes.first, reply.enhanced?.subject == 7 else { return nil }
        let rest = outcomes.drop { $0 == .failed(reply) }
        guard case .notSent(.closing, _)? = rest.first, rest.startIndex > 1 else { return nil }
        return rest.allSatisfy { $0 == rest.first } ? .failed(reply) : nil
    }

    /// Applies the results of a session. Recipients without a result keep waiting.
    mutating func record(_ results: [String: RecipientResult.Outcome], from server: HostPort) {
        let recipients = pendingRecipients
        let denial = acceptedCount == 0 ? Self.commonPolicyRejection(in: recipients.compactMap { results[$0] }) : nil
        pendingRecipients = recipients.filter { address in
            switch denial ?? results[address] {
            case .delivered:
                acceptedCount += 1
                return false
            case .failed(let reply):
                reject(address, reply)
                return false
            case .deferred(let reply): deferralReason = "\(server) says \(reply)"
            case .notSent(let why, let reply): deferralReason = "\(server): \(reply?.description ?? why.description)"
            case .unanswered(let text): deferralReason = "\(server): \(text)"
            case nil: break
            }
            return true
        }
    }
}
