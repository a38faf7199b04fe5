internal import AdminTypes
internal import DNS
internal import Primitives

/// Checks that SPF (RFC 7208) authorizes every node and upstream, because after a takeover mail leaves from another
/// node.
extension DomainCheck {
    /// A sending host, and the SPF term that would allow it.
    private struct SPFRequirement {
        var sendingHost: String
        var term: String
        /// Samples of its addresses.
        var addresses: [IPAddress]
        /// Whether the addresses are only those on which a relay host listens.
        var isGuess = false
    }

    /// The number of a provider's addresses that are tested.
    private static let sampleAddressCount = 12
    /// Reserved addresses that are far apart, so that only a record that authorizes every host covers them all.
    private static let allowAllProbeAddresses = ["192.0.2.1", "198.19.255.254", "100.127.255.254"].compactMap {
        IPAddress($0)
    }

    mutating func checkSPF(of sender: String, _ upstreams: [SendingSetupAnswer.Upstream]) async {
        let records: [String]
        do throws(DNSError) {
            records = try await SPFEvaluator.spfRecords(of: sender, lookUp)
        } catch {
            return addFailedLookup("spf", "\(error)")
        }
        var policy = SPFEvaluator(lookUp)
        var missing: [SPFRequirement] = []
        var allowed: [String] = []
        var lookups = 0
        for upstream in upstreams {
            let needs = await spfRequirements(of: upstream)
            var refused: [SPFRequirement] = []
            for need in needs {
                var passes = true
                for address in need.addresses where passes {
                    let verdict = await policy.check(address, for: sender)
                    lookups = max(lookups, verdict.lookupCount)
                    if verdict.result == .temporaryError {
                        return addFailedLookup("spf", "\(sender): \(verdict.reason)")
                    }
                    if verdict.result == .permanentError {
                        passesSPFByUpstream[upstream.name] = false
                        return addCertainFailure(
                            "spf", "\(sender): receivers get an error (permerror): \(verdict.reason)")
                    }
                    passes = verdict.result == .pass
                }
                if !passes {
                    refused.append(need)
                } else if !allowed.contains(need.sendingHost) {
                    allowed.append(need.sendingHost)
                }
            }
            if !needs.isEmpty, !refused.contains(where: \.isGuess) {
                passesSPFByUpstream[upstream.name] = refused.isEmpty
            }
            missing += refused.filter { need in
                !missing.contains { $0.sendingHost == need.sendingHost && $0.term == need.term }
            }
        }
        var authorizesEveryHost = true
        for address in Self.allowAllProbeAddresses where authorizesEveryHost {
            let verdict = await policy.check(address, for: sender)
            authorizesEveryHost = verdict.result == .pass
            // Without a known sending address, nothing above has evaluated the record.
            if verdict.result == .permanentError, allowed.isEmpty, missing.isEmpty {
                let text = "\(sender): receivers get an error (permerror): \(verdict.reason)"
                // The real address may match a term before the lookup that fails.
                guard verdict.lookupCount == 0 else { return addFinding(.fail, "spf", text) }
                for upstream in upstreams { passesSPFByUpstream[upstream.name] = false }
                return addCertainFailure("spf", text)
            }
        }
        if authorizesEveryHost {
            addFinding(
                .fail, "spf", "\(sender) authorizes every host on the internet: end its record with ~all or -all")
        }
        if !missing.isEmpty {
            let record = ZoneRecord(name: sender, value: SPFText.adding(missing.map(\.term), to: records.first))
            let text = "\(sender) does not authorize \(missing.map(\.sendingHost).joinedAsList())"
            if missing.allSatisfy(\.isGuess) {
                addInconclusiveFinding(
                    "spf", "\(text), but mail may leave it from other addresses: set spf for the upstream, or publish:",
                    publish: record)
            } else {
                addCertainFailure(
                    "spf", "\(text): receivers may reject mail sent from there. Publish:", publish: record)
            }
        } else if !allowed.isEmpty {
            let count = "\(lookups) of \(SPFEvaluator.maximumLookups) lookups"
            addFinding(
                lookups > SPFEvaluator.maximumLookups - 2 ? .warn : .pass, "spf",
                "\(sender) authorizes \(allowed.joinedAsList()), using \(count)")
        } else if records.isEmpty {
            addFinding(
                .fail, "spf",
                "\(sender) has no SPF record: publish one with the terms that your upstreams require, ending in ~all")
        }
    }

    private mutating func spfRequirements(of upstream: SendingSetupAnswer.Upstream) async -> [SPFRequirement] {
        if upstream.addresses.isEmpty { return sendingSetup.nodes.flatMap { directDeliveryRequirements(of: $0) } }
        if upstream.spfTerms.isEmpty { return await guessedRequirements(of: upstream) }
        var needs: [SPFRequirement] = []
        for term in upstream.spfTerms {
            let addresses = await sampleAddresses(of: term)
            if addresses.isEmpty {
                addInconclusiveFinding("spf", "\(upstream.name): \(term) resolves to no address")
            } else {
                needs.append(SPFRequirement(sendingHost: upstream.name, term: term, addresses: addresses))
            }
        }
        return needs
    }

    /// The SPF terms that a node needs in order to deliver directly to MX hosts.
    private mutating func directDeliveryRequirements(of node: SendingSetupAnswer.Node) -> [SPFRequirement] {
        let addresses = node.addresses.compactMap { IPAddress($0) }
        let visible = addresses.filter { !$0.isPrivate }
        if visible.isEmpty {
            addFinding(
                .warn, "spf",
                "\(node.name) connects from \(addresses.first.map { "\($0)" } ?? "an unknown address"), which is not "
                    + "public: set its node.publicAddresses to the addresses that receivers see")
        }
        return visible.map {
            SPFRequirement(sendingHost: "\(node.name) (\($0))", term: SPFText.term(for: $0), addresses: [$0])
        }
    }

    /// The SPF terms for a relay host of an unknown provider, assuming that it sends from the addresses that it listens on.
    private mutating func guessedRequirements(of upstream: SendingSetupAnswer.Upstream) async -> [SPFRequirement] {
        var addresses: [IPAddress] = []
        for host in upstream.hosts {
            if let address = IPAddress(host) {
                addresses.append(address)
            } else {
                for type in [DNSRecordType.a, .aaaa] { addresses += (try? await lookUp(host, type))?.addresses ?? [] }
            }
        }
        let visible = addresses.filter { !$0.isPrivate }
        guard !visible.isEmpty else {
            addFinding(
                .warn, "spf",
                "\(upstream.name): its public sending addresses are unknown: set spf for this upstream, such as "
                    + "spf: [\"ip4:203.0.113.7\"]")
            return []
        }
        return visible.map {
            SPFRequirement(
                sendingHost: "\(upstream.name) (\($0))", term: SPFText.term(for: $0), addresses: [$0], isGuess: true)
        }
    }

    /// Returns sample addresses that an SPF term allows, one from each range.
    private func sampleAddresses(of term: String) async -> [IPAddress] {
        guard let record = try? SPFRecord("v=spf1 \(term)") else { return [] }
        var found: [IPAddress] = []
        var rest = [record]
        var lookups = 0
        while let record = rest.popLast(), lookups < 2 * SPFEvaluator.maximumLookups {
            var domains = record.redirect.map { [$0] } ?? []
            for term in record.terms where term.qualifier == .pass {
                switch term.mechanism {
                case .ip(let range): found.append(range.base)
                case .include(let domain): domains.append(domain)
                case .a(let host?, _, _):
                    lookups += 1
                    found += (try? await lookUp(host, .a))?.addresses ?? []
                default: break
                }
            }
            for domain in domains {
                lookups += 1
                let texts = (try? await SPFEvaluator.spfRecords(of: domain, lookUp)) ?? []
                rest += texts.compactMap { try? SPFRecord($0) }
            }
        }
        let step = max(1, found.count / DomainCheck.sampleAddressCount)
        return stride(from: 0, to: found.count, by: step).map { found[$0] }
    }
}

package enum SPFText {
    static func term(for address: IPAddress) -> String {
        if case .v4 = address { "ip4:\(address)" } else { "ip6:\(address)" }
    }

    /// Inserts terms before the record's `all` or `redirect=`. Without a record, it starts a new one.
    package static func adding(_ terms: [String], to record: String?) -> String {
        var words = (record ?? "v=spf1 ~all").split(separator: " ").map(String.init)
        let end = words.firstIndex { word in
            let word = word.lowercased()
            return word.hasSuffix("all") && word.count <= 4 || word.hasPrefix("redirect=")
        }
        var new: [String] = []
        for term in terms where !new.contains(term) { new.append(term) }
        words.insert(contentsOf: new, at: end ?? words.count)
        return words.joined(separator: " ")
    }
}
