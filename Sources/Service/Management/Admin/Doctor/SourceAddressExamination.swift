internal import AdminTypes
internal import Configuration
internal import DNS
internal import EventLoop
internal import Primitives
internal import Relay
internal import Routing
internal import SenderDomains

/// Checks one address from which this node delivers directly. `DomainExamination` covers the senders' SPF records.
struct SourceAddressExamination: Sendable {
    let address: IPAddress
    private var heloNames: [String] = []
    private var blocklists: [String] = []
    /// Whether Baton binds the address, and whether `node.publicAddresses` stands in for it.
    private var isBound = false
    private var isBehindNAT = false

    private init(_ address: IPAddress) { self.address = address }

    static func all(of configuration: Configuration) -> [SourceAddressExamination] {
        var found: [IPAddress: SourceAddressExamination] = [:]
        let translated = configuration.node.publicAddresses
        for upstream in configuration.upstreams where upstream.kind == .mx {
            // Without `sourceAddresses`, IPv4 is preferred. The target is a documentation address (RFC 5737).
            let usual = IPAddress("192.0.2.1").flatMap { IPAddress.sourceAddress(towards: $0) }.map { [$0.description] }
            let own = upstream.sourceAddresses.isEmpty && translated.isEmpty ? usual ?? [] : upstream.sourceAddresses
            let hidden = own.filter { IPAddress($0)?.isPrivate == true }
            for entry in own + (own.isEmpty || !hidden.isEmpty ? translated : []) {
                guard let address = IPAddress(entry) else { continue }
                // Which local address is behind a public one is unknown.
                let sources = own.contains(entry) || hidden.isEmpty ? [entry] : hidden
                let helos = sources.map { upstream.helo(from: $0) ?? configuration.smtp.hostname }
                var examination = found[address] ?? SourceAddressExamination(address)
                examination.heloNames = Set(examination.heloNames + helos).sorted()
                examination.blocklists = Set(examination.blocklists + upstream.blocklists).sorted()
                examination.isBound = examination.isBound || upstream.sourceAddresses.contains(entry)
                examination.isBehindNAT = address.isPrivate && !translated.isEmpty
                found[address] = examination
            }
        }
        return found.values.sorted { $0.address.description < $1.address.description }
    }

    func runChecks(of relay: RelayHandle) async -> [ExaminationAnswer.Line] {
        if isBound, address.isNotAssignedLocally {
            return [
                relay.finding(.fail, "source", "\(address) is not an address of this machine: correct sourceAddresses")
            ]
        }
        guard !isBehindNAT else { return [] }
        let settings = DNSSettings(servers: relay.currentConfiguration.dns.settings.servers)
        do {
            let findings = try await DNSResolver.withTemporaryResolver(settings) { resolver, _ in
                await self.findings(
                    SourceAddressCheck(address) { (name, type) async throws(DNSError) in
                        try await resolver.lookUp(name, type)
                    })
            }
            return findings.map { relay.finding($0.result, "source", $0.text) }
        } catch {
            return [relay.finding(.warn, "source", "\(address): unknown: \(error)")]
        }
    }

    private func findings(_ check: SourceAddressCheck) async -> [SourceAddressCheck.Finding] {
        var listings: [SourceAddressCheck.Finding] = []
        for zone in blocklists { listings.append(await check.blocklistFinding(in: zone)) }
        guard !address.isPrivate else {
            let text =
                "\(address): unknown: it is private; set node.publicAddresses to the addresses that receivers see"
            return [(.warn, text)] + listings.filter { $0.result == .fail }
        }
        var findings = [await check.reverseDNSFinding(helos: heloNames)]
        if heloNames.count == 1, let policy = await check.spfFinding(of: heloNames[0]) { findings.append(policy) }
        return findings + listings
    }
}
