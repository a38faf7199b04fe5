/// Opens the session: greeting, EHLO, STARTTLS and AUTH.
extension ClientSession {
    mutating func handleReply(_ reply: Reply, _ actions: inout [Action]) {
        hasNewReply = true
        switch phase {
        case .greeting:
            guard reply.isSuccess else { return fail("rejected the connection", reply, &actions) }
            greeting = Array(reply.text)
            sendEHLO()
        case .ehlo:
            if reply.isSuccess {
                capabilities = Capabilities(ehlo: reply)
                startTLSOrContinue(&actions)
            } else if reply.isPermanent, !isEncrypted {
                output.append(text: "HELO ")
                output.append(contentsOf: configuration.helo)
                output.append(text: "\r\n")
                phase = .helo
            } else {
                fail("rejected EHLO", reply, &actions)
            }
        case .helo:
            guard reply.isSuccess else { return fail("rejected EHLO and HELO", reply, &actions) }
            capabilities = Capabilities()
            startTLSOrContinue(&actions)
        case .startTLS:
            if reply.isSuccess {
                phase = .handshake
                parser = ReplyParser()
                actions.append(.startTLS)
            } else if configuration.tls == .opportunistic, reply.code != 421, reply.code >= 400 {
                logInOrBecomeReady(&actions)
            } else {
                fail("rejected STARTTLS", reply, &actions)
            }
        case .login: logIn(login.handle(reply), &actions)
        case .sender:
            senderReplies.append(reply)
            output.append(text: "RSET\r\n")
            phase = .reset
        case .reset:
            guard reply.isSuccess else { return fail("rejected RSET", reply, &actions) }
            becomeReady(&actions)
        case .handshake, .closed: break
        case .open: handleTransactionReply(reply, &actions)
        }
    }

    private mutating func sendEHLO() {
        output.append(text: "EHLO ")
        output.append(contentsOf: configuration.helo)
        output.append(text: "\r\n")
        phase = .ehlo
    }

    private mutating func startTLSOrContinue(_ actions: inout [Action]) {
        if configuration.tls == .off || isEncrypted { return logInOrBecomeReady(&actions) }
        if capabilities.startTLS {
            output.append(text: "STARTTLS\r\n")
            phase = .startTLS
        } else if configuration.tls == .required {
            phase = .startTLS
            fail("doesn't offer STARTTLS, which this upstream's configuration requires", nil, &actions)
        } else {
            logInOrBecomeReady(&actions)
        }
    }

    private mutating func logInOrBecomeReady(_ actions: inout [Action]) {
        guard !configuration.mechanisms.isEmpty else { return becomeReady(&actions) }
        phase = .login
        logIn(login.begin(known: configuration.mechanisms, offered: capabilities.mechanisms), &actions)
    }

    mutating func logIn(_ step: ClientLogin.Step, _ actions: inout [Action]) {
        switch step {
        case .write(let bytes): output += bytes
        case .needsResponse(let mechanism, let challenge):
            actions.append(.authenticate(mechanism: mechanism, challenge: challenge))
        case .done: becomeReady(&actions)
        case .failed(let text, let reply): fail(text, reply, &actions)
        }
    }

    /// Discards the capabilities and any partial reply received before TLS, and sends EHLO again (RFC 3207 §4.2).
    mutating func tlsStarted() {
        guard phase == .handshake else { return }
        isEncrypted = true
        capabilities = Capabilities()
        parser = ReplyParser()
        sendEHLO()
    }

    private mutating func becomeReady(_ actions: inout [Action]) {
        if let sender = configuration.sendersToCheck.dropFirst(senderReplies.count).first {
            let request = TransactionRequest(id: 0, reversePath: sender, recipients: [], size: nil)
            if request.refusal(capabilities) == nil {
                output.append(mail: request, capabilities)
                return phase = .sender
            }
        }
        phase = .open
        actions.append(.ready(capabilities))
        quitIfIdle(&actions)
    }

    private mutating func fail(_ text: String, _ reply: Reply?, _ actions: inout [Action]) {
        let isAboutAccess = phase == .login && reply == nil
        actions.append(
            .failed(
                ConnectionSetupFailure(stage: stage, reply: reply, text: text, isLoginNegotiationFailure: isAboutAccess)
            ))
        output.append(text: "QUIT\r\n")
        close(&actions)
    }
}
