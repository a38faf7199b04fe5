import Node
import Primitives
import SMTP

/// The simulated upstream's SMTP server. It outlives the node's process, so data in flight can still arrive.
extension Simulation {
    func greet(_ link: UpstreamLink) {
        let upstream = link.upstreamIndex
        if applyIncident(at: nil, link) || applyHostBehaviour(at: nil, link) || applyTrouble(at: .greeting, link) {
            return
        }
        if rollUpstreamFault(.hang, upstream) { return link.server.phase = .silent }
        if rollUpstreamFault(.drop, upstream) { return hangUp(link) }
        if rollUpstreamFault(.greetPermanent, upstream) {
            reply(makeReply(554, 5, 7, 1, "you are blocked here"), link)
            return hangUp(link)
        }
        if rollUpstreamFault(.greetTransient, upstream) {
            reply(makeReply(421, 4, 7, 0, "too many connections"), link)
            return hangUp(link)
        }
        reply(Reply(220, text: Array("\(upstreams[upstream].name) ESMTP".utf8)), link)
        scheduleIdleClose(link)
    }

    /// Injects the fault of an upstream that closes an idle connection at a random time.
    private func scheduleIdleClose(_ link: UpstreamLink) {
        guard rollUpstreamFault(.staleConnection, link.upstreamIndex) else { return }
        let wait = random.duration(acrossOrdersOf: .milliseconds(10)...(.seconds(10)))
        scheduler.after(wait) { [unowned self] in
            guard link.server.phase == .commands, !link.server.hasMailCommand else { return }
            if random.chance(0.5) { reply(Reply(421, text: Array("idle for too long".utf8)), link) }
            hangUp(link)
        }
    }

    func receiveAtServer(_ item: ClientTransmission, _ link: UpstreamLink) {
        if barrier(link) == .blackHole { dropPacket(link) }
        guard link.server.phase != .closed, violation == nil else { return }
        switch item {
        case .end:
            link.server.phase = .closed
            return
        case .handshake:
            if rollUpstreamFault(.failTLS, link.upstreamIndex) { return hangUp(link) }
            link.server.reset()
            link.server.buffer = []
            scheduleAfter(randomUpstreamLatency(), link) { [unowned self] in
                driveSession(link) { session, actions in session.handle(.tlsStarted, &actions) }
            }
            return
        case .bytes(let bytes): link.server.buffer += bytes
        case .content(let bytes, let transaction):
            guard link.server.phase == .content else { return }
            link.server.content += bytes
            link.server.transaction = transaction
            if rollUpstreamFault(.contentRefused, link.upstreamIndex) {
                refuse(link, makeReply(552, 5, 3, 4, "that is too much"))
                return hangUp(link)
            }
        case .chunk(let bytes, let transaction):
            guard link.server.phase == .commands else { return }
            handleBDAT(bytes, transaction, link)
        case .dot(let transaction):
            guard link.server.phase == .content else { return }
            link.server.transaction = transaction
            handleFinalDot(link)
        }
        serve(link)
    }

    private func serve(_ link: UpstreamLink) {
        while link.server.phase == .commands || link.server.phase == .content, let line = link.server.popLine() {
            if link.server.phase == .content {
                // A dot arrives as plain bytes only after a DATA without recipients; otherwise it is a `.dot` item.
                if line == [0x2e] { handleFinalDot(link) }
                continue
            }
            handleSMTPCommand(line, link)
        }
    }

    private func handleSMTPCommand(_ line: [UInt8], _ link: UpstreamLink) {
        let text = String(decoding: line, as: UTF8.self)
        logTrace("\(link.name) ⇒ \(text)")
        let upstream = link.upstreamIndex
        if text == "QUIT" {
            reply(makeReply(221, 2, 0, 0, "bye"), link)
            return hangUp(link)
        }
        if rollUpstreamFault(.hang, upstream) { return link.server.phase = .silent }
        if rollUpstreamFault(.drop, upstream) { return hangUp(link) }
        if rollUpstreamFault(.close421, upstream) {
            reply(makeReply(421, 4, 3, 2, "shutting down"), link)
            return hangUp(link)
        }
        if rollUpstreamFault(.nonsense, upstream) {
            // Never use a code that would mean success for this command.
            return reply(Reply(text == "DATA" ? 299 : 399, text: Array("indeed?".utf8)), link)
        }
        if text.hasPrefix("EHLO") || text.hasPrefix("HELO") {
            handleEHLO(link, isExtended: text.hasPrefix("E"))
        } else if text == "STARTTLS" {
            reply(makeReply(220, 2, 0, 0, "go ahead"), link)
        } else if text.hasPrefix("AUTH "), upstreams[upstream].settings.login != nil {
            if !applyTrouble(at: .login, link) { reply(makeReply(235, 2, 7, 0, "welcome"), link) }
        } else if text == "RSET" {
            link.server.reset()
            reply(makeReply(250, 2, 0, 0, "ok"), link)
        } else if text.hasPrefix("MAIL FROM:<") {
            handleMAIL(line, link)
        } else if text.hasPrefix("RCPT TO:<") {
            handleRCPT(line, link)
        } else if text == "DATA" {
            handleDATA(link)
        } else {
            fail("the session says '\(text)'")
        }
    }

    private func handleEHLO(_ link: UpstreamLink, isExtended: Bool) {
        if isExtended, rollUpstreamFault(.refuseEHLO, link.upstreamIndex) {
            return reply(random.pick([makeReply(502, 5, 5, 1, "what?"), makeReply(451, 4, 3, 0, "not now")]), link)
        }
        var offers = upstreams[link.upstreamIndex].capabilities
        if case .limitsRecipients(let limit) = internet.behaviour(of: link.mxHost) { offers.recipientLimit = limit }
        if !isExtended { upstreams[link.upstreamIndex].recordHELOFallback() }
        link.server.offeredCapabilities = isExtended ? offers : Capabilities()
        var lines = [upstreams[link.upstreamIndex].name]
        if isExtended {
            if offers.pipelining { lines.append("PIPELINING") }
            if offers.eightBitMIME { lines.append("8BITMIME") }
            if offers.smtputf8 { lines.append("SMTPUTF8") }
            if offers.startTLS { lines.append("STARTTLS") }
            if upstreams[link.upstreamIndex].settings.login != nil { lines.append("AUTH PLAIN") }
            if offers.chunking { lines.append("CHUNKING") }
            if offers.supportsSize { lines.append("SIZE " + (offers.sizeLimit.map { "\($0)" } ?? "0")) }
            if offers.dsn { lines.append("DSN") }
            if offers.requireTLS { lines.append("REQUIRETLS") }
            if offers.supportsPriority { lines.append("MT-PRIORITY") }
            let limits = [
                offers.recipientLimit.map { "RCPTMAX=\($0)" }, offers.transactionsPerConnection.map { "MAILMAX=\($0)" },
                offers.recipientDomainLimit.map { "RCPTDOMAINMAX=\($0)" },
            ].compactMap { $0 }
            if !limits.isEmpty { lines.append("LIMITS " + limits.joined(separator: " ")) }
        }
        reply(Reply(250, text: Array(lines.joined(separator: "\n").utf8)), link)
    }

    func markRefused(from path: [UInt8], _ link: UpstreamLink) {
        for transaction in link.transactions.values where (transaction.request.reversePath?.bytes ?? []) == path {
            for recipient in transaction.request.recipients { markRefused(transaction.message, recipient.bytes) }
        }
    }

    private func handleMAIL(_ line: [UInt8], _ link: UpstreamLink) {
        let path = addressInAngleBrackets(line)
        let upstream = link.upstreamIndex
        link.announceNextTransaction()
        if applySenderRefusal(path, at: .mail, link) || applyTrouble(at: .mail, link) { return }
        if rollUpstreamFault(.mailTransient, upstream) { return reply(makeReply(451, 4, 3, 0, "not now"), link) }
        if rollUpstreamFault(.mailRights, upstream) {
            // With direct delivery, this reply is final for the transaction's recipients.
            if upstreams[upstream].settings.kind == .mx { markRefused(from: path, link) }
            return reply(makeReply(550, 5, 7, 0, "authentication required"), link)
        }
        if rollUpstreamFault(.mailPermanent, upstream) {
            markRefused(from: path, link)
            return reply(makeReply(550, 5, 1, 8, "not this sender"), link)
        }
        link.server.reset()
        link.server.hasMailCommand = true
        link.server.reversePath = path
        let words = String(decoding: line, as: UTF8.self).split(separator: " ")
        link.server.isEightBit = words.contains("BODY=8BITMIME")
        link.server.requiresTLS = words.contains("REQUIRETLS")
        let offers = link.server.offeredCapabilities
        for word in words.dropFirst(2) {
            let isKnown =
                switch word.prefix(while: { $0 != "=" }) {
                case "RET", "ENVID": offers.dsn
                case "REQUIRETLS": offers.requireTLS
                case "MT-PRIORITY": offers.supportsPriority
                case "SIZE", "BODY", "SMTPUTF8": true
                default: false
                }
            if !isKnown { fail("MAIL has \(word), which \(upstreams[upstream].name) does not offer") }
        }
        if let limit = offers.transactionsPerConnection, link.server.completedTransactionCount >= limit {
            fail("more transactions than LIMITS says")
        }
        reply(makeReply(250, 2, 1, 0, "ok"), link)
    }

    private func handleRCPT(_ line: [UInt8], _ link: UpstreamLink) {
        let address = addressInAngleBrackets(line)
        let upstream = link.upstreamIndex
        guard link.server.hasMailCommand else { return reply(makeReply(503, 5, 5, 1, "MAIL first"), link) }
        if applySenderRefusal(link.server.reversePath, at: .rcpt, link) { return }
        if applyHostBehaviour(address, link) || applyTrouble(at: .rcpt, recipient: address, link) { return }
        if barrier(link) == .blockedAtRecipient {
            return reply(makeReply(554, 5, 7, 1, "<relay[192.0.2.7]>: Client host rejected: Access denied"), link)
        }
        if let denial = relayDenial?(link.machine.index, String(decoding: address, as: UTF8.self)) {
            return reply(denial, link)
        }
        if barrier(link) == .blocklisted {
            let text = "Service unavailable; Client host [192.0.2.7] blocked using zen.spamhaus.org"
            markRefused(address, link)
            return reply(makeReply(554, 5, 7, 1, text), link)
        }
        if world == nil && address.starts(with: "dead".utf8) || rollUpstreamFault(.recipientPermanent, upstream) {
            markRefused(address, link)
            return reply(makeReply(550, 5, 1, 1, "no such user"), link)
        }
        if let domain = text(address).split(separator: "@").last,
            let block = upstreams[upstream].blockedDomainReplies[String(domain)]
        {
            if block.isPermanent { markRefused(address, link) }
            return reply(block, link)
        }
        if rollUpstreamFault(.recipientTransient, upstream) { return reply(makeReply(450, 4, 2, 1, "busy"), link) }
        let domain = String(decoding: address.suffix(from: (address.lastIndex(of: 0x40) ?? -1) + 1), as: UTF8.self)
        if let time = upstreams[upstream].unreachableDomainDelays[domain] {
            return reply(makeReply(451, 4, 4, 1, "no answer from its hosts"), link, after: time)
        }
        if domain == "d0.example.net", rollUpstreamFault(.domainDown, upstream) {
            return reply(makeReply(451, 4, 4, 1, "no answer from its hosts"), link)
        }
        if rollUpstreamFault(.tooManyRecipients, upstream) {
            return reply(
                random.chance(0.5) ? Reply(452, 4, 5, 3, "too many") : Reply(452, text: Array("too many".utf8)), link)
        }
        link.server.recipients.append(address)
        let parameters = text(line).drop { $0 != ">" }.dropFirst(2)
        link.server.recipientParameters[address] = String(parameters)
        if !parameters.isEmpty, !link.server.offeredCapabilities.dsn {
            fail("RCPT has \(parameters), which nobody offers")
        }
        if let limit = link.server.offeredCapabilities.recipientLimit, link.server.recipients.count > limit {
            fail("more recipients than LIMITS says")
        }
        let domains = Set(link.server.recipients.map { text($0).split(separator: "@").last })
        if let limit = link.server.offeredCapabilities.recipientDomainLimit, domains.count > limit {
            fail("more domains than LIMITS says")
        }
        reply(makeReply(250, 2, 1, 5, "ok"), link)
    }

    private func handleDATA(_ link: UpstreamLink) {
        let upstream = link.upstreamIndex
        guard link.server.hasMailCommand else { return reply(makeReply(503, 5, 5, 1, "MAIL first"), link) }
        guard !link.server.recipients.isEmpty else {
            // Real servers reply to DATA without valid recipients with either 554 or 354 (RFC 2920 §3.1).
            if random.chance(0.8) { return reply(makeReply(554, 5, 5, 1, "no valid recipients"), link) }
            link.server.phase = .content
            return reply(Reply(354, text: Array("go ahead".utf8)), link)
        }
        if applySenderRefusal(link.server.reversePath, at: .data, link) || applyTrouble(at: .data, link) { return }
        if rollUpstreamFault(.dataTransient, upstream) { return reply(makeReply(451, 4, 3, 0, "not now"), link) }
        if rollUpstreamFault(.dataPermanent, upstream) { return refuse(link, makeReply(554, 5, 7, 1, "no")) }
        link.server.phase = .content
        reply(Reply(354, text: Array("go ahead".utf8)), link)
    }

    private func handleBDAT(_ bytes: [UInt8], _ transaction: Transaction, _ link: UpstreamLink) {
        guard link.server.hasMailCommand, !link.server.recipients.isEmpty else {
            return reply(makeReply(503, 5, 5, 1, "recipients first"), link)
        }
        if applySenderRefusal(link.server.reversePath, at: .data, link) { return }
        if rollUpstreamFault(.dataTransient, link.upstreamIndex) {
            return reply(makeReply(451, 4, 3, 0, "not now"), link)
        }
        if rollUpstreamFault(.dataPermanent, link.upstreamIndex) { return refuse(link, makeReply(554, 5, 7, 1, "no")) }
        link.server.phase = .content
        link.server.content = bytes
        link.server.transaction = transaction
        reply(makeReply(250, 2, 0, 0, "go on"), link)
    }

    private func handleFinalDot(_ link: UpstreamLink) {
        let upstream = link.upstreamIndex
        defer {
            if link.server.phase == .content { link.server.phase = .commands }
            link.server.completedTransactionCount += 1
            link.server.reset()
        }
        guard !link.server.recipients.isEmpty else {
            return reply(makeReply(554, 5, 5, 1, "no valid recipients"), link)
        }
        if applySenderRefusal(link.server.reversePath, at: .eod, link) || applyTrouble(at: .finalDot, link) { return }
        let domains = link.server.recipients.compactMap { text($0).split(separator: "@").last.map(String.init) }
        if let block = domains.lazy.compactMap({ self.upstreams[upstream].blockedDomainRepliesAtDot[$0] }).first {
            return refuse(link, block)
        }
        let now = scheduler.now
        upstreams[upstream].processingEndTimes.removeAll { $0 <= now }
        if upstreams[upstream].processingEndTimes.count >= upstreams[upstream].concurrencyLimit {
            return reply(Reply(432, 4, 3, 2, "Concurrent connections limit exceeded"), link)
        }
        if rollUpstreamFault(.drop, upstream) {
            if random.chance(0.5) { acceptMessage(link) }
            return hangUp(link)
        }
        if rollUpstreamFault(.dotLost, upstream) { return link.server.phase = .silent }
        if rollUpstreamFault(.dotUnanswered, upstream) {
            acceptMessage(link)
            if random.chance(0.5) { return hangUp(link) }
            return link.server.phase = .silent
        }
        if rollUpstreamFault(.dotTransient, upstream) {
            return reply(
                random.pick([makeReply(451, 4, 3, 0, "not now"), makeReply(421, 4, 3, 2, "shutting down")]), link)
        }
        if rollUpstreamFault(.dotPermanent, upstream) {
            return refuse(link, makeReply(554, 5, 7, 1, "we do not want it"), after: finalDotReplyDelay ?? .zero)
        }
        acceptMessage(link)
        let longest = rollUpstreamFault(.dotSlow, upstream) ? plan.maximumReplyDelay : .milliseconds(50)
        let work =
            finalDotReplyDelay ?? random.duration(acrossOrdersOf: max(.microseconds(100), longest / 50)...longest)
        upstreams[upstream].processingEndTimes.append(now + work)
        reply(makeReply(250, 2, 0, 0, "taken"), link, after: work)
    }

    /// Counts the message as delivered, whether or not the reply reaches the node.
    private func acceptMessage(_ link: UpstreamLink) {
        guard let transaction = link.server.transaction else { return fail("a dot that nobody wrote") }
        recordDelivery(transaction, link.server, upstream: link.upstreamIndex)
    }

    private func refuse(_ link: UpstreamLink, _ reply: Reply, after work: Duration = .zero) {
        for address in link.server.recipients { markRefused(address, link) }
        self.reply(reply, link, after: work)
    }

    func markRefused(_ address: [UInt8], _ link: UpstreamLink) {
        upstreams[link.upstreamIndex].rejectedAddresses.insert(address)
        for transaction in link.transactions.values
        where transaction.request.recipients.contains(where: { $0.bytes == address }) {
            markRefused(transaction.message, address)
        }
    }

    private func markRefused(_ id: MessageID, _ address: [UInt8]) {
        guard let index = oracle.messages[id]?.index(of: address) else { return }
        oracle.messages[id]?.recipients[index].isRefused = true
    }

    private func makeReply(
        _ code: Int, _ class: UInt8, _ subject: UInt16, _ detail: UInt16, _ text: String
    ) -> Reply {
        random.chance(0.7) ? Reply(code, `class`, subject, detail, text) : Reply(code, text: Array(text.utf8))
    }

    private func addressInAngleBrackets(_ line: [UInt8]) -> [UInt8] {
        guard let open = line.firstIndex(of: 0x3c), let close = line.lastIndex(of: 0x3e), open < close else {
            return []
        }
        return Array(line[(open + 1)..<close])
    }
}
