internal import Primitives
package import SMTP

extension Classification {
    /// Whether the reply concerns the recipient, so that every upstream would give it. For a relay host, the wording alone is not
    /// enough, and a temporary failure to resolve a domain may be caused by the relay host's own DNS.
    func concernsRecipient(_ reply: Reply, at stage: Stage, isDirect: Bool) -> Bool {
        guard attribution == .recipient || attribution == .domain, stage != .mail || isDirect && reply.isPermanent
        else {
            return false
        }
        return isDirect || isCertain && (attribution == .recipient || reply.isPermanent)
    }

    /// Whether the reply says that the address or its domain does not exist.
    package func callsRecipientBad(_ reply: Reply, at stage: Stage, isDirect: Bool) -> Bool {
        (replyClass == .badRecipient || replyClass == .badDomain) && stage != .mail
            && (stage == .rcpt || concernsRecipient(reply, at: stage, isDirect: isDirect))
    }

    /// Whether a relay host rejects Baton's account, or denies relaying.
    ///
    /// - Parameter needsProof: Whether a vague "not allowed" for a recipient or a message counts as a verdict instead.
    func deniesAccess(_ reply: Reply, at stage: Stage, needsProof: Bool) -> Bool {
        if attribution == .account || reply.concernsUpstream(at: stage) || reply.deniesClientHost { return true }
        guard needsProof, reply.isPermanent, stage != .mail else { return attribution == .access }
        return attribution == .access
            && reply.mentions(
                "relay", "rcpthosts", "authenticat", "login", "logged", "credential", "account", "suspended")
    }

    /// Whether a filter may have given this reply because of the message: a 5xx after the final dot that does not blame the
    /// recipient, the host, the account, its limits, TLS or the sender's authentication.
    package func mayBeFilterVerdict(_ reply: Reply, at stage: Stage) -> Bool {
        guard stage == .finalDot, reply.isPermanent, !concernsRecipient(reply, at: stage, isDirect: false),
            !deniesAccess(reply, at: stage, needsProof: true)
        else { return false }
        switch attribution {
        // A filter's own wording may resemble anything, so a guess is not enough.
        case .upstream, .account, .pace, .concurrency, .destination: return isGuessed
        case .connection: return !reply.mentions("tls", "ssl", "encrypt", "secure")
        case .sender, .access:
            return !reply.isAboutAuthentication
                && !reply.mentions("authenticat", "send as", "sendas", "send from", "not owned")
        case .message, .forbidden, .recipient, .domain, .nothing: return replyClass != .sizeOrLimits
        }
    }

    /// Whether an MX host refuses the client's IP address, so that it may accept the same mail from another.
    package func blocksSourceIPAddress(_ reply: Reply, at stage: Stage) -> Bool {
        guard !attribution.isThrottling, replyClass != .greylisted else { return false }
        // Before MAIL, the host knows nothing else. 521 means that it accepts no mail at all (RFC 7504 §3).
        if stage.isBeforeMail { return attribution == .upstream || reply.isPermanent && reply.code != 521 }
        guard attribution == .upstream || reply.deniesClientHost else { return false }
        let hasOtherCause = reply.mentions(
            "sending domain", "domain reputation", "sender address", "dbl", "uribl", "surbl", "rate limit", "volume")
        return !hasOtherCause
            && (reply.containsIPAddress
                || reply.mentions(
                    " ip", "ip address", "client host", "rbl", "dnsbl", "spamhaus", "ptr", "reverse", "rdns",
                    "sending mta", "your mail server", "your server"))
    }

    package var isCertainGreylisting: Bool { replyClass == .greylisted && isCertain }

    func blamesDestination(_ reply: Reply, at stage: Stage) -> Bool {
        attribution == .destination || attribution == .domain
            || attribution == .nothing && concernsDestination(reply, at: stage)
    }
}

/// Whether the codes of an otherwise unclassified 4xx reply indicate a problem of the recipient's domain.
func concernsDestination(_ reply: Reply, at stage: Stage) -> Bool {
    guard reply.isTransient, stage == .rcpt || stage == .data || stage == .finalDot else { return false }
    // RFC 3463 §3: X.3 is the mail system, and X.4 is network and routing. X.7.28 is a rate limit.
    if let enhanced = reply.enhanced {
        switch (enhanced.subject, enhanced.detail) {
        case (4, _), (7, 28): return true
        case (3, let detail): return detail != 1
        default: return false
        }
    }
    return reply.code == 421 || reply.code == 450 || reply.code == 451
}

extension Reply {
    /// - Parameter words: In lower case.
    func mentions(_ words: String...) -> Bool {
        let folded = ReplyTokenizer.foldCaseAndAccents(text)
        return words.contains { folded.contains(Array($0.utf8)) }
    }

    package var mentionsSessionMessageLimit: Bool {
        mentions("messages", "mails")
            && mentions(
                "this session", "one session", "per session", "this connection", "one connection", "per connection")
    }

    /// Amazon SES says so after the final dot. Google's relay uses the status of a mailbox for it.
    package var namesAccountRate: Bool {
        mentions("maximum sending rate")
            || mentions("relay limit exceeded", "relay sending limit exceeded")
                && mentions("for customer", "for this customer")
    }

    /// Whether the status code says that the address is bad, or its mailbox disabled or full (RFC 3463 §3.2, §3.3).
    package var hasRecipientStatus: Bool {
        enhanced.map { (1...2).contains($0.subject) && (1...2).contains($0.detail) } ?? false
    }

    /// X.4 is network and routing (RFC 3463 §3), but X.4.3 is a failure of the server's own directory. Some servers send no status.
    package var saysDestinationIsUnreachable: Bool {
        enhanced.map { $0.subject == 4 && $0.detail != 3 } ?? mentions("no answer from", "no route to", "unreachable")
    }

    /// Whether the address that it rejects is the sender's. Many servers, such as Postfix, say so only in reply to RCPT.
    package func concernsSender(_ sender: Address?, ratherThan recipient: Address) -> Bool {
        func quotes(_ address: Address) -> Bool { mentions("<\(address.description.lowercased())>") }
        // RFC 3463 §3.2: X.1.7 and X.1.8 are about the sender's address.
        return enhanced.map { $0.subject == 1 && (7...8).contains($0.detail) } == true
            || mentions("sender address rejected") || sender.map(quotes) == true && !quotes(recipient)
    }

    package var containsIPAddress: Bool {
        text.split(whereSeparator: " []()".utf8.contains).contains {
            IPAddress(withoutInterface: String(decoding: $0, as: UTF8.self)) != nil
        }
    }

    /// Whether the sender failed DKIM, SPF or DMARC (RFC 7372 §3), or is not verified at the upstream.
    var isAboutAuthentication: Bool {
        enhanced.map { $0.subject == 7 && (20...26).contains($0.detail) } == true
            || mentions(
                "dmarc", "dkim", "spf", "unauthenticated", "authentication checks", "authentication level", "verified")
    }
}
