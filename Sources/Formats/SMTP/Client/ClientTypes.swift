package import Primitives

/// The step of the SMTP dialogue with an upstream that a transaction or connection had reached.
package enum Stage: UInt8, Hashable, Sendable, CaseIterable, CustomStringConvertible {
    // The raw values are part of the messages between nodes.
    case connect, greeting, ehlo, startTLS, mail, rcpt, data, content, finalDot
    case login

    package var isBeforeMail: Bool {
        switch self {
        case .connect, .greeting, .ehlo, .startTLS, .login: true
        case .mail, .rcpt, .data, .content, .finalDot: false
        }
    }

    /// The name in logs and reports.
    package var description: String {
        switch self {
        case .connect: "connect"
        case .greeting: "greeting"
        case .ehlo: "EHLO"
        case .startTLS: "STARTTLS"
        case .login: "AUTH"
        case .mail: "MAIL"
        case .rcpt: "RCPT"
        case .data: "DATA"
        case .content: "content"
        case .finalDot: "final dot"
        }
    }
}

/// The extensions that an upstream's EHLO reply offers.
package struct Capabilities: Hashable, Sendable {
    package var pipelining = false
    package var eightBitMIME = false
    package var smtputf8 = false
    package var enhancedStatusCodes = false
    package var startTLS = false
    /// The AUTH mechanisms (RFC 4954 §3), in upper case.
    package var mechanisms: [String] = []
    /// BDAT (RFC 3030).
    package var chunking = false
    /// SIZE was offered (RFC 1870).
    package var supportsSize = false
    /// The maximum message size from SIZE, in bytes; nil if the server gave no limit or 0 (unlimited).
    package var sizeLimit: UInt64?
    /// The upstream accepts DSN parameters, and then sends the notifications itself (RFC 3461).
    package var dsn = false
    package var requireTLS = false
    package var supportsPriority = false
    /// From LIMITS (RFC 9422): MAILMAX (transactions per connection), RCPTMAX and RCPTDOMAINMAX (both per transaction).
    package var transactionsPerConnection: Int?
    package var recipientLimit: Int?
    package var recipientDomainLimit: Int?

    package init() {}

    /// Parses the lines after the first (RFC 5321 §4.1.1.1), ignoring unknown extensions.
    package init(ehlo reply: Reply) {
        for line in reply.text.split(separator: 0x0a).dropFirst() {
            let words = line.split(whereSeparator: { $0 == 0x20 || $0 == 0x09 || $0 == 0x0d })
            guard let keyword = words.first else { continue }
            switch String(decoding: keyword, as: UTF8.self).uppercased() {
            case "PIPELINING": pipelining = true
            case "8BITMIME": eightBitMIME = true
            case "SMTPUTF8": smtputf8 = true
            case "ENHANCEDSTATUSCODES": enhancedStatusCodes = true
            case "STARTTLS": startTLS = true
            // The syntax from before RFC 4954. Some servers send both forms.
            case let old where old.hasPrefix("AUTH="):
                let names = [old.dropFirst(5)] + words.dropFirst().map { String(decoding: $0, as: UTF8.self)[...] }
                mechanisms += names.map { $0.uppercased() }
            case "AUTH": mechanisms += words.dropFirst().map { String(decoding: $0, as: UTF8.self).uppercased() }
            case "CHUNKING": chunking = true
            case "SIZE":
                supportsSize = true
                if words.count > 1, let limit = UInt64(String(decoding: words[1], as: UTF8.self)), limit > 0 {
                    sizeLimit = limit
                }
            case "DSN": dsn = true
            case "REQUIRETLS": requireTLS = true
            case "MT-PRIORITY": supportsPriority = true
            case "LIMITS": for word in words.dropFirst() { readLimit(word) }
            default: break
            }
        }
        // A server that offers SMTPUTF8 must support 8BITMIME (RFC 6531 §3.1).
        if smtputf8 { eightBitMIME = true }
    }

    /// Parses a limit such as `RCPTMAX=100`. Unknown and malformed limits are ignored (RFC 9422 §4).
    private mutating func readLimit(_ word: ArraySlice<UInt8>) {
        let parts = String(decoding: word, as: UTF8.self).uppercased().split(separator: "=", maxSplits: 1)
        guard parts.count == 2, let limit = Int(parts[1]), limit > 0 else { return }
        switch parts[0] {
        case "MAILMAX": transactionsPerConnection = limit
        case "RCPTMAX": recipientLimit = limit
        case "RCPTDOMAINMAX": recipientDomainLimit = limit
        default: break
        }
    }
}

/// A request to send one message to some of its recipients over one connection.
package struct TransactionRequest: Hashable, Sendable {
    /// The transaction's id, chosen by the caller and unique on its connection.
    package var id: UInt64
    /// The envelope sender; nil for the null reverse-path (`<>`).
    package var reversePath: Address?
    package var recipients: [Address]
    /// For SIZE, in bytes; nil when it is not known.
    package var size: UInt64?
    package var body: Envelope.BodyType
    /// The submitting client declared SMTPUTF8. That is ignored for 7-bit content, because many clients always declare
    /// it.
    package var smtputf8: Bool
    /// The client's envelope options for these recipients. Each is passed on if the upstream offers its extension.
    package var options: EnvelopeOptions

    package init(
        id: UInt64, reversePath: Address?, recipients: [Address], size: UInt64?, body: Envelope.BodyType = .sevenBit,
        smtputf8: Bool = false, options: EnvelopeOptions = EnvelopeOptions()
    ) {
        self.id = id
        self.reversePath = reversePath
        self.recipients = recipients
        self.size = size
        self.body = body
        self.smtputf8 = smtputf8
        self.options = options
    }
}

package struct RecipientResult: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
        /// The final dot got this 2xx reply.
        case delivered(Reply)
        case deferred(Reply)
        case failed(Reply)
        /// The transaction ended before the final dot, so nothing was delivered. Includes the reply that ended it, if
        /// any.
        case notSent(NotSentReason, Reply?)
        /// The final dot was sent and never answered: it may have been delivered.
        case unanswered(String)
    }

    package var outcome: Outcome
    package var stage: Stage

    package init(_ outcome: Outcome, at stage: Stage) {
        self.outcome = outcome
        self.stage = stage
    }

    /// The upstream's reply, if there was one.
    package var reply: Reply? {
        switch outcome {
        case .delivered(let reply), .deferred(let reply), .failed(let reply): reply
        case .notSent(_, let reply): reply
        case .unanswered: nil
        }
    }
}

package enum NotSentReason: Hashable, Sendable, CustomStringConvertible {
    /// The upstream accepted at least one recipient but allows no more in this transaction. Start another at once.
    case tooManyRecipients
    /// 421: the upstream closes the connection.
    case closing
    case timedOut
    case connectionLost(String)
    /// The upstream sent something that is not valid SMTP at that point.
    case protocolError(String)
    /// The final dot was not permitted: the attempt could not be committed, or the message was cancelled.
    case notPermitted
    /// A placeholder for a recipient without an outcome yet. It never appears in a session's results.
    case undecided

    package var description: String {
        switch self {
        case .tooManyRecipients: "too many recipients for one transaction"
        case .closing: "the upstream is closing the connection"
        case .timedOut: "timed out waiting for a reply"
        case .connectionLost(let text): "connection lost: \(text)"
        case .protocolError(let text): "protocol error: \(text)"
        case .notPermitted: "stopped before the final dot"
        case .undecided: "undecided"
        }
    }
}

package struct TransactionResult: Hashable, Sendable {
    package var id: UInt64
    /// In the order of the request's recipients.
    package var recipients: [RecipientResult]
    /// Another transaction may begin on this connection.
    package var connectionUsable: Bool
    /// A reused connection ended or got 421 before MAIL was answered. This is not an attempt: retry on a new
    /// connection.
    package var staleConnection = false
}

/// Why a connection never became ready. Such a failure is attributed to the upstream, never to a message.
package struct ConnectionSetupFailure: Error, Hashable, Sendable, CustomStringConvertible {
    package var stage: Stage
    package var reply: Reply?
    /// A human-readable description, which also covers failures without a reply.
    package var text: String
    /// The login failed without a rejection from the upstream, for example for lack of a common mechanism.
    package var isLoginNegotiationFailure: Bool
    /// Whether the server has refused a login, which may count towards locking the account. With 421 it is only closing.
    package var isFailedLogin: Bool { stage == .login && reply.map { $0.code != 421 } == true }

    package init(stage: Stage, reply: Reply? = nil, text: String, isLoginNegotiationFailure: Bool = false) {
        self.isLoginNegotiationFailure = isLoginNegotiationFailure
        self.stage = stage
        self.reply = reply
        self.text = text
    }

    package var description: String {
        reply.map { "\(stage): \(text): \($0)" } ?? "\(stage): \(text)"
    }
}

/// Timeouts for an upstream (RFC 5321 §4.5.3.2). Those for connect and greeting are shorter than the RFC's, because
/// another upstream may be available.
package struct ClientTimeouts: Hashable, Sendable {
    package var connect = Duration.seconds(10)
    package var greeting = Duration.seconds(60)
    /// For the reply to each command and for the TLS handshake.
    package var command = Duration.minutes(5)
    /// For writing each piece of the content.
    package var data = Duration.minutes(3)
    package var finalDot = Duration.minutes(10)

    package init() {}

    /// The timeout for a deadline; nil if the session is idle or is waiting for the caller.
    package func limit(_ deadline: ClientSession.TimeoutKind) -> Duration? {
        switch deadline {
        case .greeting: greeting
        case .command: command
        case .data: data
        case .finalDot: finalDot
        case .none: nil
        }
    }
}
