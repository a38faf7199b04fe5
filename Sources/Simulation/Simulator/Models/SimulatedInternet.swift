import Node
import Primitives
import SMTP

/// The MX hosts that direct delivery meets.
struct SimulatedInternet {
    enum Behaviour {
        case ordinary, dead, neverGreets, greylists
        case slow(Duration)
        /// A nil stage is the greeting.
        case replies(Reply, at: Refusal.Stage?)
        case hangsUp(at: Refusal.Stage)
        case blocks(source: String, at: Refusal.Stage?)
        case limitsConnections(Int), limitsRecipients(Int)
        /// Every recipient of one domain is deferred.
        case defers(domain: String, Reply)
    }

    var mailHostsByDomain: [String: MailHosts] = [:]
    var behavioursByHost: [String: Behaviour] = [:]
    /// When and from where a greylisting host first saw each recipient.
    var greylist: [[UInt8]: (source: String?, at: Instant)] = [:]

    /// Unless a scenario says otherwise, each domain has two hosts of its own.
    func hosts(of domain: String) -> MailHosts {
        mailHostsByDomain[domain] ?? MailHosts([["mx1.\(domain)"], ["mx2.\(domain)"]])
    }

    func behaviour(of host: String?) -> Behaviour { host.flatMap { behavioursByHost[$0] } ?? .ordinary }
}

extension Simulation {
    func findHosts(of domain: String, by upstream: String, _ machine: Machine) {
        let process = machine.processNumber
        scheduler.after(randomUpstreamLatency() + randomUpstreamLatency()) { [unowned self] in
            machine.runWhenUnpaused { [unowned self] in
                guard machine.processNumber == process, machine.node != nil else { return }
                enqueueEvent(
                    machine, .hostsFound(upstream: upstream, domain: domain, .success(internet.hosts(of: domain))))
            }
        }
    }

    /// Picks a direct connection's host. Returns the number of dead hosts before it.
    func chooseHost(for link: UpstreamLink) -> Int {
        guard let target = link.target else { return 0 }
        let hosts = (target.hosts ?? internet.hosts(of: target.domain)).hostsByPreference.flatMap {
            $0.shuffled(using: &random)
        }
        let dead = hosts.prefix { if case .dead = internet.behaviour(of: $0) { true } else { false } }.count
        link.mxHost = hosts.dropFirst(dead).first
        return dead
    }

    /// Returns true if the host's behaviour has dealt with this stage.
    func applyHostBehaviour(at stage: Refusal.Stage?, _ link: UpstreamLink) -> Bool {
        let refusal: Reply
        switch internet.behaviour(of: link.mxHost) {
        case .neverGreets:
            link.server.phase = .silent
            return true
        case .slow(let delay) where stage == .eod:
            link.lastArrivalAtClient = max(link.lastArrivalAtClient, clock) + delay
            return false
        case .hangsUp(let at) where at == stage:
            hangUp(link)
            return true
        case .replies(let reply, at: stage): refusal = reply
        case .blocks(let source, at: stage) where source == link.sourceAddress:
            refusal = Reply(554, 5, 7, 1, "Client host [\(source)] blocked using zen.spamhaus.org")
        case .limitsConnections(let limit)
        where stage == nil && links.values.count(where: { $0.sharesEndpoints(of: link) }) >= limit:
            refusal = Reply(421, 4, 7, 0, "Too many connections from your address")
        default: return false
        }
        reply(refusal, link)
        if stage == nil || refusal.code == 421 { hangUp(link) }
        return true
    }

    func applyHostBehaviour(_ recipient: [UInt8], _ link: UpstreamLink) -> Bool {
        switch internet.behaviour(of: link.mxHost) {
        case .defers(let domain, let refusal) where text(recipient).hasSuffix("@" + domain):
            reply(refusal, link)
        case .greylists:
            let first = internet.greylist[recipient] ?? (link.sourceAddress, clock)
            internet.greylist[recipient] = first
            if first.source != link.sourceAddress {
                fail("greylisted mail to \(text(recipient)) has changed its address")
            }
            guard clock - first.at < .seconds(20) else { return false }
            reply(Reply(450, 4, 2, 0, "Greylisted, please come back later"), link)
        default: return false
        }
        return true
    }
}

extension UpstreamLink {
    /// Whether this is another session between the same two addresses.
    fileprivate func sharesEndpoints(of other: UpstreamLink) -> Bool {
        isReady && mxHost == other.mxHost && sourceAddress == other.sourceAddress && machine === other.machine
    }
}
