internal import DNS
internal import Primitives
internal import SMTP

/// Checks the records for incoming mail (replies and bounces): MX, MTA-STS and TLS-RPT.
extension DomainCheck {
    mutating func checkMXRecords() async {
        var domains = Set(sendingSetup.nodes.flatMap(\.upstreams).map(senderDomain)).subtracting([domain]).sorted()
        domains.insert(domain, at: 0)
        for place in domains { await checkMXRecords(of: place, isSender: place != domain) }
    }

    private mutating func checkMXRecords(of place: String, isSender: Bool) async {
        let purpose = isSender ? "bounces and complaints sent to it" : "replies and bounces"
        do throws(DNSError) {
            let answer = try await lookUp(place, .mx)
            var hosts: [String] = []
            for case .mailExchange(_, let host) in answer.records { hosts.append(host) }
            if hosts == ["."] {
                return addFinding(
                    isSender ? .fail : .warn, "mx",
                    "\(place) has a null MX record and accepts no mail: \(purpose) are lost")
            }
            guard !hosts.isEmpty else {
                let addresses = try await lookUp(place, .a).addresses + lookUp(place, .aaaa).addresses
                return addresses.isEmpty
                    ? addFinding(.fail, "mx", "\(place) has no MX record and no address: \(purpose) are lost")
                    : addFinding(
                        .warn, "mx",
                        "\(place) has no MX record: mail goes to its A or AAAA address, but some senders require an MX record"
                    )
            }
            var lost: [String] = []
            for host in hosts where try await lookUp(host, .a).addresses.isEmpty {
                if try await lookUp(host, .aaaa).addresses.isEmpty { lost.append(host) }
            }
            if lost.isEmpty {
                addFinding(.pass, "mx", "\(place) receives mail at \(hosts.joinedAsList())")
            } else {
                addFinding(
                    lost.count == hosts.count ? .fail : .warn, "mx", "\(place): \(lost.joinedAsList()) has no address")
            }
        } catch {
            addFailedLookup("mx", "\(error)")
        }
    }

    /// Checks MTA-STS (RFC 8461) and TLS-RPT (RFC 8460). They protect mail *to* the domain, and are optional.
    mutating func checkTransportSecurity() async {
        if let found = await lookUpTXTRecords(at: "_mta-sts.\(domain)", "mta-sts", beginning: "v=STSv1") {
            await checkMTASTS(found)
        }
        guard let found = await lookUpTXTRecords(at: "_smtp._tls.\(domain)", "tls-rpt", beginning: "v=TLSRPTv1") else {
            return
        }
        if let text = found.first, found.count == 1, let place = TagList(text)["rua"], !place.isEmpty {
            addFinding(.pass, "tls-rpt", "TLS failures are reported to \(place)")
        } else if found.isEmpty {
            addFinding(
                .warn, "tls-rpt",
                "no record: TLS failures of mail to \(domain) are not reported to you. To get reports, publish:",
                publish: .init(
                    name: "_smtp._tls.\(domain)", value: "v=TLSRPTv1; rua=mailto:postmaster@\(domain)"))
        } else {
            addFinding(.fail, "tls-rpt", "_smtp._tls.\(domain) needs exactly one record, with rua=mailto:…")
        }
    }

    private mutating func checkMTASTS(_ found: [String]) async {
        guard let text = found.first else {
            return addFinding(
                .warn, "mta-sts",
                "not published: mail to \(domain) can be intercepted or redirected in transit. MTA-STS needs a policy on an HTTPS server and "
                    + "a DNS record (RFC 8461)")
        }
        guard found.count == 1, let id = TagList(text)["id"], !id.isEmpty, id.count <= 32 else {
            return addFinding(
                .fail, "mta-sts",
                "_mta-sts.\(domain) needs exactly one record, with an id= of up to 32 letters and digits")
        }
        let host = "mta-sts.\(domain)"
        do throws(DNSError) {
            let addresses = try await lookUp(host, .a).addresses + lookUp(host, .aaaa).addresses
            guard let address = addresses.first else {
                return addFinding(
                    .fail, "mta-sts",
                    "\(host) has no address, so senders cannot fetch the policy; it must serve the policy over HTTPS")
            }
            switch await fetchSTSPolicy?(address) {
            case nil: break
            case .failure(let failure): addFinding(.fail, "mta-sts", "senders cannot fetch the policy: \(failure.text)")
            case .success(let policy): await checkSTSPolicy(policy, id: id)
            }
        } catch {
            addFailedLookup("mta-sts", "\(error)")
        }
    }

    private mutating func checkSTSPolicy(_ policy: STSPolicy, id: String) async {
        var others: [String] = []
        for case .mailExchange(_, let exchange) in (try? await lookUp(domain, .mx))?.records ?? []
        where !policy.permitsHost(exchange) { others.append(exchange) }
        if !others.isEmpty {
            let effect =
                policy.mode == .enforce
                ? "senders will not deliver there" : "once it is enforced, senders will not deliver there"
            addFinding(
                policy.mode == .enforce ? .fail : .warn, "mta-sts",
                "the policy does not list \(others.joinedAsList()): \(effect)")
        } else if policy.mode == .enforce {
            addFinding(.pass, "mta-sts", "published and enforced, id \(id)")
        } else {
            addFinding(
                .warn, "mta-sts",
                "published, id \(id), in mode \(policy.mode.rawValue): mail is not protected until the mode is enforce")
        }
    }
}
