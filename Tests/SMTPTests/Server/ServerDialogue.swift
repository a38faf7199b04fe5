import SMTP
import Testing

/// Speaks to a `ServerSession` in text and keeps what it answered.
final class ServerDialogue {
    var session: ServerSession
    /// `#expect` copies what it looks at, which a session does not allow.
    var isIdle: Bool { session.isIdle }
    var awaitsChunk: Bool { session.awaitsChunk }
    var last: ServerSession.Action?

    init(
        relay: Bool = true, size: UInt64 = 1_000_000, recipients: Int = 1000, messages: Int = .max,
        startTLS: Bool = false,
        requiresTLS: Bool = false, tls: TLSInfo? = nil, authentication: ServerPolicy.Authentication? = nil,
        domain: String = ""
    ) {
        var policy = ServerPolicy(
            hostname: "relay.example", maximumMessageSize: size, maximumRecipients: recipients,
            maximumMessagesPerSession: messages, offersStartTLS: startTLS, requiresTLS: requiresTLS, mayRelay: relay)
        policy.authentication = authentication
        policy.defaultAddressDomain = Array(domain.utf8)
        session = ServerSession(policy: policy, client: ClientInfo(address: "192.0.2.1", tls: tls))
    }

    /// The reply to a line as it goes over the wire, with ` …` for its text if `short`; a close is marked with `!`.
    @discardableResult
    func say(_ line: String, refusal: Reply? = nil) -> String { say(Array(line.utf8), refusal: refusal) }

    @discardableResult
    func say(_ line: [UInt8], refusal: Reply? = nil) -> String {
        let action = line.withUnsafeBytes { session.receive(line: $0, mailRefusal: { _ in refusal }) }
        last = action
        return ServerDialogue.code(action)
    }

    /// Says each line and gives the codes of the answers.
    func say(all lines: String...) -> [String] { lines.map { say($0) } }

    /// `250 2.1.0`, with `!` behind it when the session closes.
    static func code(_ action: ServerSession.Action) -> String {
        switch action {
        case .reply(let reply, _), .startTLS(let reply), .collectMessage(_, let reply): code(reply)
        case .collectChunk(_, let chunk): "take \(chunk.byteCount)" + (chunk.isLast ? " last" : "")
        case .skipChunk(let count, let reply): "skip \(count), " + code(reply)
        case .startOver: "over"
        case .close(let reply): code(reply) + "!"
        case .authenticate(let mechanism, let initial): "\(mechanism) \(initial ?? "nothing")"
        case .respond(let text): "said \(text)"
        }
    }

    static func code(_ reply: Reply) -> String { "\(reply.code)" + (reply.enhanced.map { " \($0)" } ?? "") }

    /// A session after EHLO.
    static func greeted(
        relay: Bool = true, size: UInt64 = 1_000_000, recipients: Int = 1000, domain: String = ""
    ) -> ServerDialogue {
        let dialogue = ServerDialogue(relay: relay, size: size, recipients: recipients, domain: domain)
        dialogue.say("EHLO client.example")
        return dialogue
    }

    var lastText: String {
        switch last {
        case .reply(let reply, _), .startTLS(let reply), .collectMessage(_, let reply), .skipChunk(_, let reply),
            .close(let reply):
            String(decoding: wire(reply), as: UTF8.self)
        case .collectChunk, .startOver, .authenticate, .respond, nil: ""
        }
    }

    var lastEnvelope: Envelope? {
        if case .collectMessage(let envelope, _) = last { envelope } else { nil }
    }
}

func wire(_ reply: Reply) -> [UInt8] {
    var bytes: [UInt8] = []
    reply.append(to: &bytes)
    return bytes
}
