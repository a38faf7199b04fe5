package import AdminTypes
package import DNS
package import Primitives
package import Relay
package import SMTP

/// Checks a domain's DNS records as receiving servers will, given the addresses and keys that the cluster sends with.
package struct DomainCheck {
    /// The domain to check, in lower case.
    let domain: String
    let sendingSetup: SendingSetupAnswer
    let lookUp: SPFEvaluator.LookUp
    /// Fetches the domain's MTA-STS policy from the web server at an address. Nil leaves it unchecked.
    let fetchSTSPolicy: STSPolicyFetcher?
    package private(set) var findings: [DomainCheckAnswer.Line] = []
    /// Whether SPF passes, by upstream, and whether each key's signatures verify. What is unknown has no entry.
    var passesSPFByUpstream: [String: Bool] = [:]
    private var isKeyVerified: [SendingSetupAnswer.Key: Bool] = [:]

    package typealias STSPolicyFetcher = (IPAddress) async -> Result<STSPolicy, STSPolicyFile.Failure>

    package init(
        _ domain: String, _ sending: SendingSetupAnswer, fetchSTSPolicy: STSPolicyFetcher? = nil,
        lookUp: @escaping SPFEvaluator.LookUp
    ) {
        self.fetchSTSPolicy = fetchSTSPolicy
        self.domain = domain
        self.sendingSetup = sending
        self.lookUp = lookUp
    }

    package mutating func run() async -> DomainCheckAnswer {
        await checkAuthentication()
        await checkMXRecords()
        await checkTransportSecurity()
        return answer
    }

    /// The findings so far.
    package var answer: DomainCheckAnswer {
        DomainCheckAnswer(domain: domain, lines: findings, silent: sendingSetup.silent)
    }

    /// Checks DKIM, SPF and DMARC, which decide whether the domain's own mail is accepted.
    package mutating func checkAuthentication() async {
        await checkDKIMKeys()
        for sender in upstreamsBySenderDomain { await checkSPF(of: sender.domain, sender.upstreams) }
        for upstream in upstreams where upstream.replacesEnvelopeSender {
            let text = "untested: \(upstream.name) replaces the envelope sender, so check SPF at that provider"
            findings.append(.init(check: "spf", result: .pass, text: text, untested: true))
        }
        await checkDMARC()
    }

    mutating func addInconclusiveFinding(_ check: String, _ text: String, publish record: ZoneRecord? = nil) {
        findings.append(.init(check: check, result: .warn, text: "unknown: " + text, record: record, unknown: true))
    }

    mutating func addFailedLookup(_ check: String, _ text: String) {
        addInconclusiveFinding(check, text)
        findings[findings.count - 1].unanswered = true
    }

    mutating func addCertainFailure(_ check: String, _ text: String, publish record: ZoneRecord? = nil) {
        findings.append(.init(check: check, result: .fail, text: text, record: record, certain: true))
    }

    mutating func addFinding(
        _ result: ExaminationAnswer.Result, _ check: String, _ text: String, publish record: ZoneRecord? = nil
    ) {
        findings.append(.init(check: check, result: result, text: text, record: record))
    }

    /// Returns the TXT records at `name` that start with `beginning`. If the lookup fails, it records an unknown result
    /// and returns nil.
    mutating func lookUpTXTRecords(at name: String, _ check: String, beginning: String) async -> [String]? {
        do throws(DNSError) {
            let answer = try await lookUp(name, .txt)
            return answer.texts.map { String(decoding: $0, as: UTF8.self) }.filter {
                $0.lowercased().hasPrefix(beginning.lowercased())
            }
        } catch {
            addFailedLookup(check, "\(error)")
            return nil
        }
    }

    private var upstreams: [SendingSetupAnswer.Upstream] {
        var names: Set<String> = []
        return sendingSetup.nodes.flatMap(\.upstreams).filter { names.insert($0.name).inserted }
    }

    /// The domain of Baton's MAIL FROM address at this upstream.
    func senderDomain(at upstream: SendingSetupAnswer.Upstream) -> String {
        upstream.envelopeSender?.split(atLast: "@")?.after.lowercased() ?? domain
    }

    /// The upstreams that keep the MAIL FROM address, grouped by its domain, which is the domain that SPF checks.
    private var upstreamsBySenderDomain: [(domain: String, upstreams: [SendingSetupAnswer.Upstream])] {
        var result: [(domain: String, upstreams: [SendingSetupAnswer.Upstream])] = []
        for upstream in upstreams where !upstream.replacesEnvelopeSender {
            let sender = senderDomain(at: upstream)
            let index = result.firstIndex { $0.domain == sender } ?? result.count
            if index == result.count { result.append((sender, [])) }
            result[index].upstreams.append(upstream)
        }
        return result
    }

    // MARK: DKIM

    private mutating func checkDKIMKeys() async {
        var keys: [SendingSetupAnswer.Key] = []
        for key in sendingSetup.nodes.flatMap(\.keys) where !keys.contains(key) { keys.append(key) }
        for key in sendingSetup.pending ?? [] { await check(key, isPending: true) }
        if keys.isEmpty, sendingSetup.pending == nil {
            addFinding(
                .warn, "dkim",
                "no node has a key for \(domain): its mail goes out unsigned, unless an upstream signs it. To create a key, run: "
                    + "baton domain add \(domain)")
        }
        for key in keys {
            let lacking = sendingSetup.nodes.filter { !$0.keys.contains(key) }.map(\.name)
            if !lacking.isEmpty {
                addFinding(
                    .fail, "dkim",
                    "\(lacking.joinedAsList()) \(lacking.count == 1 ? "lacks" : "lack") the key \(key.selector): mail accepted there "
                        + "is not signed with it. Use the same dkim setting on every node")
            }
            await check(key)
        }
    }

    private mutating func check(_ key: SendingSetupAnswer.Key, isPending: Bool = false) async {
        let record = ZoneRecord(name: key.record, value: key.text)
        let answer: DNSAnswer
        do throws(DNSError) { answer = try await lookUp(key.record, .txt) } catch {
            return addFailedLookup("dkim", "\(error)")
        }
        isKeyVerified[key] = false
        switch KeyRecord(text: key.text).publicationStatus(among: answer.texts) {
        case .missing:
            let effect = isPending ? "Baton signs with it once it is" : "its signatures fail"
            addCertainFailure("dkim", "the key \(key.selector) is not published: \(effect). Publish:", publish: record)
        case .revoked:
            addCertainFailure("dkim", "the key \(key.selector) is revoked in the DNS (p= is empty): use a new selector")
        case .wrong(let reason): addCertainFailure("dkim", "\(key.record) \(reason). Publish instead:", publish: record)
        case .testing:
            addFinding(
                .warn, "dkim", "\(key.record) has t=y (test mode): receivers treat the mail as unsigned. Remove the tag"
            )
        case .published where isPending:
            addFinding(
                .warn, "dkim", "the key \(key.selector) is published, and signs as soon as a node finds it in the DNS")
        case .published:
            isKeyVerified[key] = true
            let type = TagList(key.text)["k"] ?? "rsa"
            addFinding(.pass, "dkim", "the key \(key.selector) (\(type)) is published and matches the signing key")
        }
    }

    // MARK: DMARC

    /// Checks DMARC alignment (RFC 9989): the From domain must match that of a valid DKIM signature, or of an envelope
    /// sender that passes SPF.
    private mutating func checkDMARC() async {
        guard let (place, organization, records) = await lookUpDMARCRecords() else { return }
        guard let text = records.first else {
            return addFinding(
                .fail, "dmarc",
                "no record: large providers reject bulk mail without one, or treat it as spam. Start with a "
                    + "monitoring-only policy:", publish: .monitorOnlyDMARCRecord(for: domain))
        }
        let record = DMARCRecord(text)
        if let defect = records.count > 1 ? "has \(records.count) records" : record.defect {
            return addFinding(
                .fail, "dmarc", "_dmarc.\(place) \(defect): receivers treat the domain as having no DMARC policy")
        }
        guard let policy = await policy(of: record, at: place) else { return }
        func isAligned(_ other: String, _ tag: String) -> Bool {
            record[tag] == "s" ? other == domain : other == organization || other.hasSuffix("." + organization)
        }
        let keys = sendingSetup.nodes.flatMap(\.keys).filter { isAligned($0.domain, "adkim") }.map { isKeyVerified[$0] }
        let byDKIM: Bool? = keys.contains(true) ? true : keys.contains(nil) ? nil : false
        let outcomes = Dictionary(grouping: upstreams) { upstream in
            let isSenderAligned = !upstream.replacesEnvelopeSender && isAligned(senderDomain(at: upstream), "aspf")
            return DMARCOutcome(
                byDKIM: byDKIM, bySPF: isSenderAligned ? passesSPFByUpstream[upstream.name] : false,
                isRelayed: !upstream.addresses.isEmpty)
        }
        for outcome in DMARCOutcome.allCases {
            guard let names = outcomes[outcome]?.map(\.name).joinedAsList() else { continue }
            addDMARCFinding(
                outcome, of: "\(policy.text) at _dmarc.\(place); mail through \(names)", isEnforced: policy.isEnforced)
        }
    }

    /// If a lookup fails, it records an unknown result and returns nil.
    private mutating func policy(of record: DMARCRecord, at place: String) async -> DMARCRecord.Policy? {
        guard place != domain else { return record.policy(by: "p") }
        do throws(DNSError) {
            if record["np"] != nil, try await lookUp(domain, .a).outcome == .noSuchDomain {
                return record.policy(by: "np")
            }
        } catch {
            addFailedLookup("dmarc", "\(error)")
            return nil
        }
        return record.policy(by: record["sp"] == nil ? "p" : "sp")
    }

    /// How DMARC ends for the mail through one upstream.
    private enum DMARCOutcome: CaseIterable {
        case fails, dependsOnProvider, unknown, onlySPF, dkim, dkimAndSPF

        init(byDKIM: Bool?, bySPF: Bool?, isRelayed: Bool) {
            switch (byDKIM, bySPF) {
            case (true, true): self = .dkimAndSPF
            case (true, _): self = .dkim
            case (false, true): self = .onlySPF
            case (false, false): self = isRelayed ? .dependsOnProvider : .fails
            default: self = .unknown
            }
        }
    }

    private mutating func addDMARCFinding(_ outcome: DMARCOutcome, of mail: String, isEnforced: Bool) {
        switch outcome {
        case .dkimAndSPF:
            addFinding(.pass, "dmarc", "\(mail) passes: both DKIM and SPF are aligned with the From domain")
        case .dkim: addFinding(.pass, "dmarc", "\(mail) passes by DKIM")
        case .onlySPF:
            addFinding(
                .warn, "dmarc",
                "\(mail) has no valid signature by Baton, so it relies on SPF alone and fails if forwarded")
        case .unknown: addInconclusiveFinding("dmarc", "\(mail) depends on a check above that could not be completed")
        case .dependsOnProvider:
            addInconclusiveFinding(
                "dmarc",
                "\(mail) fails DMARC unless that provider signs for \(domain) or uses an envelope sender in it. "
                    + "Verify the domain there, or publish a key of Baton's: baton domain add \(domain)")
        case .fails:
            let text = "\(mail) fails DMARC: neither DKIM nor SPF passes for \(domain)"
            if isEnforced { addCertainFailure("dmarc", text) } else { addFinding(.warn, "dmarc", text) }
        }
    }

    /// Finds the DMARC records of the domain, or else of its organizational domain, within which relaxed alignment holds.
    /// That is the topmost domain with records, unless one says otherwise with `psd` (RFC 9989 §4.10).
    private mutating func lookUpDMARCRecords() async -> (place: String, organization: String, records: [String])? {
        var own: [String] = []
        var organization: (place: String, records: [String]) = (domain, [])
        var place = domain[...]
        while place.contains(".") {
            guard let found = await lookUpTXTRecords(at: "_dmarc.\(place)", "dmarc", beginning: "v=DMARC1") else {
                return nil
            }
            let publicSuffixFlag = found.first.flatMap { DMARCRecord($0)["psd"] }
            if place == domain { own = found } else if publicSuffixFlag == "y" { break }
            if !found.isEmpty { organization = (String(place), found) }
            if publicSuffixFlag == "n" { break }
            place = place.drop { $0 != "." }.dropFirst()
        }
        return own.isEmpty
            ? (organization.place, organization.place, organization.records) : (domain, organization.place, own)
    }
}
