internal import Primitives

/// EHLO, HELO and STARTTLS.
extension ServerSession {
    /// Handles EHLO and HELO, which are allowed at any time and end an open transaction as RSET does (§4.1.4).
    mutating func handleHello(_ command: ServerCommand) -> Action {
        // Accept any name from a client that may relay. EHLO comes before AUTH, so also accept any name wherever AUTH is
        // configured.
        let isLenient = policy.authentication != nil || mayRelay
        let name =
            if let word = command.singleWordArgument, word.count <= Address.Limit.domain {
                Array(command.line[word])
            } else {
                isLenient ? command.sanitizedHelloName : nil
            }
        guard let name else { return rejectAndCountError(.helloNeedsName) }
        endTransaction()
        let isExtended = command.verb == .ehlo
        hello = ClientHello(name: name, isExtended: isExtended)
        stage = .ready
        return replyToNonMailCommand(isExtended ? ehloReply : Reply(250, text: policy.hostname))
    }

    /// The reply to EHLO (§4.1.1.1). Its lines carry no enhanced codes.
    private var ehloReply: Reply {
        var text = policy.hostname
        text.append("\nPIPELINING\nSIZE ")
        text.append(contentsOf: String(maximumMessageSize).utf8)
        text.append(
            "\n8BITMIME\nSMTPUTF8\nENHANCEDSTATUSCODES\nCHUNKING\nBINARYMIME\nMT-PRIORITY MIXER\nLIMITS RCPTMAX=")
        text.append(contentsOf: String(policy.maximumRecipients).utf8)
        // MAILMAX may have at most six digits (RFC 9422 §4), so a higher limit is not announced.
        if policy.maximumMessagesPerSession < 1_000_000 {
            text.append(" MAILMAX=")
            text.append(contentsOf: String(policy.maximumMessagesPerSession).utf8)
        }
        if policy.offersDSN { text.append("\nDSN") }
        // FUTURERELEASE is only for message submission (RFC 4865 §4.2).
        if mayRelay, let hold = policy.futureReleaseLimit {
            text.append(
                contentsOf: "\nFUTURERELEASE \(hold.maximumDelaySeconds) \(hold.latestReleaseTime.rfc3339)".utf8)
        }
        if policy.offersStartTLS, !client.isTLS { text.append("\nSTARTTLS") }
        // Only inside TLS (RFC 8689 §2).
        if client.isTLS, policy.offersRequireTLS { text.append("\nREQUIRETLS") }
        if let authentication = policy.authentication, isAuthenticationOffered {
            text.append("\nAUTH")
            for mechanism in authentication.mechanisms(isTLS: client.isTLS) {
                text.append(0x20)
                text.append(contentsOf: mechanism.utf8)
            }
        }
        if policy.allowsXClient { text.append(contentsOf: "\nXCLIENT \(ClientOverride.supportedAttributeNames)".utf8) }
        text.append("\nHELP")
        return Reply(250, text: text)
    }

    mutating func startTLS(_ command: ServerCommand) -> Action {
        guard policy.offersStartTLS else { return rejectAndCountError(.notImplemented) }
        guard !client.isTLS else { return rejectAndCountError(.alreadyTLS) }
        guard !command.hasArgument else { return rejectAndCountError(.takesNoArgument) }
        // STARTTLS needs no EHLO first: the `gsasl` client sends none, and starting TLS discards the EHLO anyway (RFC 3207 §4.2).
        if isInTransaction { return rejectAndCountError(.nestedMail) }
        stage = .handshake
        return .startTLS(.readyForTLS)
    }
}
