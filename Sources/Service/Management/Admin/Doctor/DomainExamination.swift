internal import AdminTypes
internal import Configuration
internal import DNS
internal import Node
internal import Primitives
internal import Relay
internal import SMTP
internal import SenderDomains

/// Checks SPF, DKIM and DMARC of one domain that this node sends for.
struct DomainExamination: Sendable {
    /// RFC 2606 and RFC 6762. Only a private name server can have their records.
    private static let reservedDomains = "test example invalid localhost local example.com example.net example.org"
        .split(
            bytes: " ")

    let domain: String
    /// SPF concerns only envelope senders, and DMARC only `From` addresses. `dkim-unpublished` covers the managed keys.
    private var applicableChecks: Set<String> = []

    /// The domains of the usual senders, and of the keys in the configuration.
    static func all(of relay: RelayHandle) async -> [DomainExamination] {
        let configuration = relay.currentConfiguration
        var checks: [String: Set<String>] = [:]
        for key in configuration.domainKeys.all { checks[key.domain] = ["dkim"] }
        for sender in await relay.read({ $0.frequentSenders(at: $1) }) {
            checks[sender.address.withASCIIDomain.domainKey, default: []].formUnion(
                sender.matchesFromHeader ? ["spf", "dmarc"] : ["spf"])
        }
        let isPublicDNS = configuration.dns.settings.servers.isEmpty
        return checks.filter { domain, _ in
            isDomainName(domain) && domain.contains(bytes: ".")
                && !(isPublicDNS && reservedDomains.contains { ("." + domain).hasSuffix("." + $0) })
        }.map { DomainExamination(domain: $0, applicableChecks: $1) }
    }

    /// The worst finding. What may be right after all, such as a missing policy, is only a warning.
    /// `isUnanswered` says that a DNS lookup has failed.
    func worstFinding(of relay: RelayHandle) async -> (line: ExaminationAnswer.Line, isUnanswered: Bool) {
        let sending = SendingSetupAnswer(nodes: await relay.sendingSetup(of: domain).map { [$0] } ?? [], silent: [])
        let settings = DNSSettings(servers: relay.currentConfiguration.dns.settings.servers)
        let lines: [DomainCheckAnswer.Line]
        do {
            lines = try await DNSResolver.withTemporaryResolver(settings) { resolver, _ in
                var check = DomainCheck(
                    domain, sending,
                    lookUp: { (name, type) async throws(DNSError) in try await resolver.lookUp(name, type) })
                await check.checkAuthentication()
                return check.findings.filter { applicableChecks.contains($0.check) }
            }
        } catch {
            return (relay.finding(.warn, "domain", "\(domain): unknown: \(error)"), true)
        }
        let unanswered = lines.last { $0.unanswered == true }
        guard
            let worst = lines.last(where: { $0.certain == true }) ?? unanswered
                ?? lines.last(where: { $0.result != .pass })
        else {
            return (relay.finding(.pass, "domain", successText(lines)), false)
        }
        let record = worst.record == nil ? "" : " the record from baton domain check \(domain)"
        let text = "\(worst.check.uppercased()) of \(domain): \(worst.text)\(record)"
        return (relay.finding(worst.certain == true ? .fail : .warn, "domain", text), unanswered != nil)
    }

    private func successText(_ lines: [DomainCheckAnswer.Line]) -> String {
        let tested = Set(lines.filter { $0.untested == nil }.map { $0.check.uppercased() })
        let untested = Set(applicableChecks.map { $0.uppercased() }).subtracting(tested)
        let parts = [
            tested.isEmpty ? nil : "passes \(tested.sorted().joinedAsList())",
            untested.isEmpty ? nil : "is untested for \(untested.sorted().joinedAsList())",
        ]
        return "\(domain) " + parts.compactMap(\.self).joined(separator: ", and ")
    }
}
