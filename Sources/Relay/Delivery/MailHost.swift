internal import DNS
internal import Node
internal import Primitives
internal import SMTP

/// A host that takes a domain's mail.
struct MailHost: Hashable, Sendable {
    var name: String
    var preference: UInt16 = 0
    /// Signatures prove that it is the domain's, or that the domain has no MX (RFC 7672 §2.2.1).
    var isProved = false
    /// The domain is an address literal, which needs no name.
    var literal: IPAddress?

    /// The hosts of a domain, the preferred ones first and those of one preference in any order (RFC 5321 §5.1); why there are
    /// none, as the sender is told.
    ///
    /// - Parameter own: This relay's names. Where one of them is an MX, only those before it count: the others would send the
    ///   mail back.
    static func hosts(
        of domain: String, _ answer: DNSAnswer, own: Set<String>, random: inout some RandomNumberGenerator
    ) -> Result<[MailHost], DomainFailure> {
        switch answer.outcome {
        case .noName: return .failure(DomainFailure(Reply(550, 5, 1, 2, "The domain \(domain) does not exist")))
        // An implicit MX: the domain itself, or where its CNAME leads.
        case .noData:
            if own.contains(domain) { return .failure(loop(domain)) }
            return .success([MailHost(name: answer.canonicalName ?? domain, isProved: answer.isSecure)])
        case .found: break
        }
        var hosts: [(host: MailHost, turn: UInt32)] = []
        for case .mailExchange(let preference, let exchange) in answer.records where exchange != "." {
            hosts.append(
                (
                    MailHost(name: exchange, preference: preference, isProved: answer.isSecure),
                    random.next(upperBound: UInt32.max)
                ))
        }
        if hosts.isEmpty {
            return .failure(DomainFailure(Reply(556, 5, 1, 10, "\(domain) does not accept mail (null MX)")))
        }
        if let ours = hosts.filter({ own.contains($0.host.name) }).map(\.host.preference).min() {
            hosts.removeAll { $0.host.preference >= ours }
            if hosts.isEmpty { return .failure(loop(domain)) }
        }
        hosts.sort { ($0.host.preference, $0.turn) < ($1.host.preference, $1.turn) }
        return .success(hosts.map(\.host))
    }

    static func loop(_ domain: String) -> DomainFailure {
        DomainFailure(
            Reply(554, 5, 4, 6, "Mail for \(domain) loops back to this relay, which is not its final destination"))
    }
}
