internal import AdminTypes
internal import DNS
internal import Primitives
internal import Relay
internal import SMTP

/// Checks a domain's DNS records as receiving servers will, given the addresses and keys that the cluster sends with.
struct DomainCheck {
    /// The domain to check, in lower case.
    let domain: String
    let sending: SendingAnswer
    let lookUp: SenderPolicy.LookUp
    /// Fetches the domain's MTA-STS policy from the web server at an address.
    let fetch: FetchPolicy
    private(set) var lines: [DomainAnswer.Line] = []

    typealias FetchPolicy = (IPAddress) async -> Result<STSPolicy, STSPolicyFile.Failure>

    init(
        _ domain: String, _ sending: SendingAnswer, fetch: @escaping FetchPolicy,
        lookUp: @escaping SenderPolicy.LookUp
    ) {
        self.fetch = fetch
        self.domain = domain
        self.sending = sending
        self.lookUp = lookUp
    }

    mutating func run() async -> DomainAnswer {
        await checkKeys()
        for sender in senders { await checkPolicy(of: sender.domain, sender.upstreams) }
        await checkAlignment()
        await checkExchanges()
        await checkTransport()
        return DomainAnswer(domain: domain, lines: lines, silent: sending.silent)
    }

    mutating func addFinding(
        _ result: ExaminationAnswer.Result, _ check: String, _ text: String, publish record: ZoneRecord? = nil
    ) {
        lines.append(.init(check: check, result: result, text: text, record: record))
    }

    /// Returns the TXT records at `name` that start with `beginning`. If the lookup fails, it records a failed check
    /// and returns nil.
    mutating func texts(at name: String, _ check: String, beginning: String) async -> [String]? {
        do throws(DNSError) {
            let answer = try await lookUp(name, .txt)
            return answer.texts.map { String(decoding: $0, as: UTF8.self) }.filter {
                $0.lowercased().hasPrefix(beginning.lowercased())
            }
        } catch {
            addFinding(.fail, check, "\(error)")
            return nil
        }
    }

    /// The upstreams, grouped by the domain of their MAIL FROM address, which is the domain that SPF checks.
    var senders: [(domain: String, upstreams: [SendingAnswer.Upstream])] {
        var result: [(domain: String, upstreams: [SendingAnswer.Upstream])] = []
        for upstream in sending.nodes.flatMap(\.upstreams) {
            let sender = upstream.envelopeSender?.split(atLast: "@")?.after.lowercased() ?? domain
            let index = result.firstIndex { $0.domain == sender } ?? result.count
            if index == result.count { result.append((sender, [])) }
            if !result[index].upstreams.contains(where: { $0.name == upstream.name }) {
                result[index].upstreams.append(upstream)
            }
        }
        return result
    }

    // MARK: DKIM

    private mutating func checkKeys() async {
        var keys: [SendingAnswer.Key] = []
        for key in sending.nodes.flatMap(\.keys) where !keys.contains(key) { keys.append(key) }
        for key in sending.pending ?? [] { await check(key, isPending: true) }
        if keys.isEmpty, sending.pending == nil {
            addFinding(
                .warn, "dkim",
                "no node has a key for \(domain): its mail goes out unsigned, unless an upstream signs it. To create a key, run: "
                    + "baton domain add \(domain)")
        }
        for key in keys {
            let lacking = sending.nodes.filter { !$0.keys.contains(key) }.map(\.name)
            if !lacking.isEmpty {
                addFinding(
                    .fail, "dkim",
                    "\(listed(lacking)) \(lacking.count == 1 ? "lacks" : "lack") the key \(key.selector): mail accepted there "
                        + "is not signed with it. Use the same dkim setting on every node")
            }
            await check(key)
        }
    }

    private mutating func check(_ key: SendingAnswer.Key, isPending: Bool = false) async {
        let record = ZoneRecord(name: key.record, value: key.text)
        let answer: DNSAnswer
        do throws(DNSError) { answer = try await lookUp(key.record, .txt) } catch {
            return addFinding(.fail, "dkim", "\(error)")
        }
        switch KeyRecord(text: key.text).publication(among: answer.texts) {
        case .missing:
            let effect = isPending ? "Baton signs with it once it is" : "its signatures fail"
            addFinding(.fail, "dkim", "the key \(key.selector) is not published: \(effect). Publish:", publish: record)
        case .revoked:
            addFinding(.fail, "dkim", "the key \(key.selector) is revoked in the DNS (p= is empty): use a new selector")
        case .wrong(let reason): addFinding(.fail, "dkim", "\(key.record) \(reason). Publish instead:", publish: record)
        case .testing:
            addFinding(
                .warn, "dkim", "\(key.record) has t=y (test mode): receivers treat the mail as unsigned. Remove the tag"
            )
        case .published where isPending:
            addFinding(
                .warn, "dkim", "the key \(key.selector) is published, and signs as soon as a node finds it in the DNS")
        case .published:
            let type = TagList(key.text)["k"] ?? "rsa"
            addFinding(.pass, "dkim", "the key \(key.selector) (\(type)) is published and matches the signing key")
        }
    }

    // MARK: DMARC

    /// Checks DMARC alignment (RFC 7489): the From domain must match that of a valid DKIM signature, or of an envelope
    /// sender that passes SPF.
    private mutating func checkAlignment() async {
        guard let (place, organization, records) = await policyRecords() else { return }
        guard let text = records.first else {
            return addFinding(
                .fail, "dmarc",
                "no record: large providers reject bulk mail without one, or treat it as spam. Start with a "
                    + "monitoring-only policy:", publish: .monitoringPolicy(for: domain))
        }
        let tags = TagList(text)
        guard records.count == 1, let policy = tags["p"], ["none", "quarantine", "reject"].contains(policy) else {
            let reason = records.count > 1 ? "has \(records.count) records" : "needs p=none, quarantine or reject"
            return addFinding(
                .fail, "dmarc", "_dmarc.\(place) \(reason): receivers treat the domain as having no DMARC policy")
        }
        func isAligned(_ other: String, _ tag: String) -> Bool {
            tags[tag] == "s" ? other == domain : other == organization || other.hasSuffix("." + organization)
        }
        let signs = sending.nodes.flatMap(\.keys).contains { isAligned($0.domain, "adkim") }
        let unaligned = senders.filter { !isAligned($0.domain, "aspf") }
        let found = "\(policy == "none" ? "p=none (monitoring only)" : "p=\(policy)") at _dmarc.\(place)"
        let names = listed(unaligned.flatMap(\.upstreams).map(\.name))
        switch (signs, unaligned.isEmpty) {
        case (true, true):
            addFinding(
                .pass, "dmarc",
                "\(found); both the DKIM signature and the envelope sender are aligned with the From domain")
        case (true, false):
            addFinding(
                .pass, "dmarc",
                "\(found); mail through \(names) passes by DKIM only, because its envelope sender is in \(listed(unaligned.map(\.domain)))"
            )
        case (false, true):
            addFinding(
                .warn, "dmarc",
                "\(found); without a DKIM signature for \(domain), DMARC relies on SPF alone and forwarded mail fails")
        case (false, false):
            addFinding(
                policy == "none" ? .warn : .fail, "dmarc",
                "\(found); mail through \(names) fails DMARC: neither a DKIM signature nor the envelope sender is aligned with \(domain)"
            )
        }
    }

    /// Finds the DMARC records of the domain or its nearest parent. The topmost domain with records is the
    /// organizational domain, within which relaxed alignment holds. This is the DNS tree walk that replaces the public
    /// suffix list in the successor of RFC 9091.
    private mutating func policyRecords() async -> (place: String, organization: String, records: [String])? {
        var nearest: (place: String, records: [String])?
        var organization = domain
        var place = domain[...]
        while place.contains(".") {
            guard let found = await texts(at: "_dmarc.\(place)", "dmarc", beginning: "v=DMARC1") else { return nil }
            if let first = found.first, TagList(first)["psd"] != "y" {
                nearest = nearest ?? (String(place), found)
                organization = String(place)
            }
            place = place.drop { $0 != "." }.dropFirst()
        }
        return (nearest?.place ?? domain, organization, nearest?.records ?? [])
    }
}
