internal import DNS
internal import Node
internal import Primitives
internal import SMTP

/// A host that accepts a domain's mail, from an explicit or implicit MX record.
struct MailHost: Hashable, Sendable {
    var name: String
    var preference: UInt16 = 0
    /// DNSSEC validated the MX record, or its absence (RFC 7672 §2.2.1).
    var isSecure = false
    /// Set if the domain is an address literal, which needs no lookup.
    var literal: IPAddress?

    /// Sorts a domain's MX hosts by preference, and randomly within one preference (RFC 5321 §5.1).
    ///
    /// - Parameter own: This relay's names. If one is an MX, only more preferred hosts are used, to avoid a mail loop.
    static func hosts(
        of domain: String, _ answer: DNSAnswer, own: Set<String>, random: inout some RandomNumberGenerator
    ) -> Result<[MailHost], DomainFailure> {
        switch answer.outcome {
        case .noName: return .failure(DomainFailure(Reply(550, 5, 1, 2, "The domain \(domain) does not exist")))
        // The implicit MX is the domain itself, or its CNAME target.
        case .noData:
            if own.contains(domain) { return .failure(loop(domain)) }
            return .success([MailHost(name: answer.canonicalName ?? domain, isSecure: answer.isSecure)])
        case .found: break
        }
        var hosts: [(host: MailHost, turn: UInt32)] = []
        for case .mailExchange(let preference, let exchange) in answer.records where exchange != "." {
            hosts.append(
                (
                    MailHost(name: exchange, preference: preference, isSecure: answer.isSecure),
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
