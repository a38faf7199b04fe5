import Node
import Primitives
import Routing
import SMTP

/// A `World` while Baton runs in it.
struct RunningWorld {
    var servers: WorldServers
    let start: Instant
    /// Indices into `World.mail`.
    var mailNumbers: [MessageID: Int] = [:]
}

/// Lets a world's servers answer Baton's connections.
extension Simulation {
    /// Applies the world's troubles to this step of a session. Returns true if one has failed it.
    func applyTrouble(at stage: Stage, recipient: [UInt8]? = nil, _ link: UpstreamLink) -> Bool {
        guard let symptom = symptom(at: stage, recipient: recipient, link) else { return false }
        switch symptom {
        case .reply(let wording):
            if wording.reply.isPermanent, !stage.isBeforeMail {
                for address in recipient.map({ [$0] }) ?? link.announcedRecipients { markRefused(address, link) }
            }
            reply(wording.reply, link)
            if wording.reply.code == 421 || stage == .greeting { hangUp(link) }
        case .drop: hangUp(link)
        case .silence: link.server.phase = .silent
        }
        return true
    }

    private func symptom(at stage: Stage, recipient: [UInt8]?, _ link: UpstreamLink) -> Trouble.Symptom? {
        guard let start = world?.start, let host = link.host else { return nil }
        var step = WorldServers.Step(stage: stage, host: host, at: clock - start)
        step.messagesInSession = link.server.completedTransactionCount
        if let domain = link.target?.domain { step.recipients = ["@\(domain)"] }
        if !stage.isBeforeMail, let transaction = link.announcedTransaction {
            step.mailNumber = world?.mailNumbers[transaction.message]
            step.sender = transaction.request.reversePath?.description
            if stage != .mail { step.recipients = (recipient.map { [$0] } ?? link.server.recipients).map { text($0) } }
        }
        return world?.servers.symptom(of: step)
    }

    // MARK: A host's addresses

    /// Tries the link's addresses one after another, as the product's `UpstreamConnection` does.
    func connectInWorld(_ link: UpstreamLink) {
        let settings = upstreams[link.upstreamIndex].settings
        let all = link.target.map { ($0.hosts ?? internet.hosts(of: $0.domain)).hostsByPreference.flatMap(\.self) }
        let now = link.machine.now(clock).instant
        link.untriedHosts = all ?? settings.addresses
        if let failing = link.machine.node?.failingAddresses(of: settings.name, for: link.id, at: now) {
            link.untriedHosts = failing.ordered(link.untriedHosts, named: link.remoteName, at: now)
        }
        connectToNextHost(link)
    }

    private func connectToNextHost(_ link: UpstreamLink) {
        link.host = link.untriedHosts.removeFirst()
        if link.target != nil { link.mxHost = link.host }
        guard let symptom = symptom(at: .connect, recipient: nil, link) else {
            return scheduleAfter(randomUpstreamLatency() + randomUpstreamLatency(), link) { [unowned self] in
                driveSession(link) { session, actions in session.start(&actions) }
                greet(link)
            }
        }
        let isSilent = if case .silence = symptom { true } else { false }
        let wait = isSilent ? upstreams[link.upstreamIndex].settings.timeouts.connect : randomUpstreamLatency()
        scheduleAfter(wait, link) { [unowned self] in
            let failure = ConnectionSetupFailure(stage: .connect, text: isSilent ? "timed out" : "connection refused")
            if !continueAtNextHost(link, after: failure, isSilent: isSilent) { failConnect(link, failure) }
        }
    }

    /// Tells the node of the failed address. Returns true if the connection continues at another.
    func continueAtNextHost(_ link: UpstreamLink, after failure: ConnectionSetupFailure, isSilent: Bool) -> Bool {
        guard let host = link.host else { return false }
        if let found = AddressFailure(failure, isSilent: isSilent) {
            let name = upstreams[link.upstreamIndex].name
            enqueueEvent(link.machine, .addressFailed(upstream: name, address: link.remoteName(host), found))
        }
        guard !link.untriedHosts.isEmpty else { return false }
        // A new link keeps the first server's late replies out of the next session.
        let next = link.successor(with: newSession(to: link.upstreamIndex))
        link.isOpen = false
        links[link.key] = next
        connectToNextHost(next)
        return true
    }

    /// Whether the link has a further address that is worth a session.
    func hasOtherAddress(_ link: UpstreamLink) -> Bool {
        let now = link.machine.now(clock).instant
        let failing = link.machine.node?.failingAddresses(of: upstreams[link.upstreamIndex].name, for: nil, at: now)
        return link.target == nil
            && link.untriedHosts.contains { failing?.isWorthSecondSession(link.remoteName($0), at: now) == true }
    }
}
