internal import DNS
internal import Node
internal import SMTP

/// A host that accepts a domain's mail, from an explicit or implicit MX record.
struct MailHost: Hashable, Sendable {
    var name: String
    var preference: UInt16 = 0

    /// Sorts a domain's MX hosts by preference (RFC 5321 §5.1).
    ///
    /// - Parameter own: This relay's names. If one is an MX, only more preferred hosts are used, to avoid a mail loop.
    static func hosts(
        of domain: String, _ answer: DNSAnswer, own: Set<String>
    ) -> Result<[MailHost], DomainFailure> {
        switch answer.outcome {
        case .noSuchDomain: return .failure(DomainFailure(Reply(550, 5, 1, 2, "The domain \(domain) does not exist")))
        // The implicit MX is the domain itself, or its CNAME target.
        case .noData:
            if own.contains(domain) { return .failure(mailLoopFailure(domain)) }
            return .success([MailHost(name: answer.canonicalName ?? domain)])
        case .found: break
        }
        var hosts: [MailHost] = []
        for case .mailExchange(let preference, let exchange) in answer.records where exchange != "." {
            hosts.append(MailHost(name: exchange, preference: preference))
        }
        if hosts.isEmpty {
            return .failure(DomainFailure(Reply(556, 5, 1, 10, "\(domain) does not accept mail (null MX)")))
        }
        if let ours = hosts.filter({ own.contains($0.name) }).map(\.preference).min() {
            hosts.removeAll { $0.preference >= ours }
            if hosts.isEmpty { return .failure(mailLoopFailure(domain)) }
        }
        return .success(hosts.sorted { ($0.preference, $0.name) < ($1.preference, $1.name) })
    }

    static func mailLoopFailure(_ domain: String) -> DomainFailure {
        DomainFailure(
            Reply(554, 5, 4, 6, "Mail for \(domain) loops back to this relay, which is not its final destination"))
    }
}

extension MailHosts {
    /// Bounds what one domain's DNS can make each of its jobs hold.
    private static let maximumHosts = 32

    init(sorted hosts: [MailHost], _ answer: DNSAnswer) {
        let tiers = Dictionary(grouping: hosts.prefix(Self.maximumHosts), by: \.preference).sorted { $0.key < $1.key }
        self.init(tiers.map { $0.value.map(\.name) })
        isImplicit = answer.outcome == .noData
        isDNSSECValidated = answer.isDNSSECValidated
        if !isImplicit { timeToLive = .seconds(answer.timeToLive) }
    }

    /// By preference, and randomly within one preference (RFC 5321 §5.1).
    func inConnectionOrder() -> [String] { hostsByPreference.flatMap { $0.shuffled() } }
}
