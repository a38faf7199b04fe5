import DNS
import EventLoop
import Primitives
import Routing

extension Configuration {
    /// More upstreams would slow the choice for each delivery attempt, and make `baton status` unreadable.
    package static let maximumUpstreams = 64

    private static let upstreamKeys =
        [
            "name", "type", "port", "maximumConnectionsPerDomain", "address", "helo", "sourceAddresses", "weight",
            "maximumConnections", "maximumMessagesPerConnection", "idleTimeout", "pipelining", "chunking",
            "maximumRecipients", "maximumMessageSize", "nullSender", "timeouts", "rate", "account", "price", "budget",
            "warmup", "quotaReserve", "perProvider", "feedback", "envelopeSender", "spf", "singleSignature",
            "defaultHeaders", "authoritative", "blocklists", "bounceMailbox",
        ] + upstreamTLSKeys + upstreamLoginKeys

    mutating func readUpstreams(_ file: ConfigurationSection, _ directory: String) {
        guard let items = file.list("upstreams") else { return }
        if items.isEmpty {
            file.addWarning("upstreams", "empty: the node accepts no mail until an upstream is configured")
        }
        if items.count > Configuration.maximumUpstreams {
            file.addError(
                "upstreams", "expected at most \(Configuration.maximumUpstreams) upstreams, got \(items.count)")
        }
        for item in items.prefix(Configuration.maximumUpstreams) {
            guard
                let section = ConfigurationSection(
                    item.value, at: item.path, keys: Configuration.upstreamKeys, file.report)
            else { continue }
            readUpstream(section, directory)
        }
    }

    private mutating func readUpstream(_ section: ConfigurationSection, _ directory: String) {
        let kind = section.choice("type", of: Upstream.Kind.allCases) ?? .smtp
        var upstream = Upstream(
            name: readUpstreamName(section), addresses: kind == .mx ? [] : readUpstreamAddresses(section))
        upstream.kind = kind
        upstream.isAuthoritative = section.boolean("authoritative")
        readDirectDelivery(section, into: &upstream)
        readTLS(section, into: &upstream, directory)
        readLogin(section, into: &upstream, directory)
        upstream.helo = readHelo(section)
        readSourceAddresses(section, into: &upstream)
        readSenderPolicy(section, into: &upstream)
        readUpstreamLimits(section, into: &upstream)
        readHeaderEdits(section, into: &upstream)
        readLimits(section, into: &upstream)
        readTimeouts(section, into: &upstream)
        readFeedback(section, into: &upstream, directory)
        readBounceMailbox(section, into: &upstream, directory)
        upstreams.append(upstream)
    }

    private func readHelo(_ section: ConfigurationSection) -> String? {
        let helo = section.string("helo")
        if let helo, !isDomainName(helo) {
            section.addError("helo", "expected a host name such as \"a.out.example.net\", got \"\(helo)\"")
        }
        return helo
    }

    /// Each entry is an address, or `{ address, helo }`.
    private func readSourceAddresses(_ section: ConfigurationSection, into upstream: inout Upstream) {
        let expectation = "a local address such as \"10.0.1.9\""
        guard case .array? = section.value("sourceAddresses")?.kind else {
            upstream.sourceAddresses = section.ipAddresses("sourceAddresses", expectation)
            return
        }
        for item in section.list("sourceAddresses") ?? [] {
            var entry: ConfigurationSection?
            if case .object = item.value.kind {
                entry = ConfigurationSection(item.value, at: item.path, keys: ["address", "helo"], section.report)
            }
            let value = entry?.value("address") ?? item.value
            guard case .string(let address) = value.kind, IPAddress(address) != nil else {
                section.report.addError(
                    item.path, value.position, "expected \(expectation), got \(value.diagnosticDescription)")
                continue
            }
            upstream.sourceAddresses.append(address)
            if let helo = entry.flatMap(readHelo) { upstream.sourceNames[address] = helo }
        }
    }

    /// Warns of each relay host that may be the operator's own filter, and that mail could bypass. Must run after `readRoutes`.
    func warnOfUndeclaredGateways(_ file: ConfigurationSection) {
        var choices = routes.map { [$0.upstreams] + $0.fallback }
        if !routes.contains(where: \.matchesAllMail) { choices.append([upstreams.map(\.name)]) }
        guard case .array(let items)? = file.value("upstreams")?.kind else { return }
        for (index, upstream) in upstreams.enumerated()
        where upstream.isAuthoritative == nil && upstream.addresses.contains(where: isPrivateHost) {
            // Mail reaches a later tier only after the earlier ones have failed.
            let others = choices.flatMap { $0.drop { !$0.contains(upstream.name) }.joined() }
            guard let other = others.first(where: { $0 != upstream.name }) else { continue }
            file.report.addWarning(
                "upstreams[\(index)].authoritative", items[index].position,
                "not set: some mail that \(upstream.name) rejects or delays may leave by \(other); "
                    + "set true if \(upstream.name) filters mail, and false otherwise")
        }
    }

    /// Whether the address is private by its form. Names are not resolved, so that the check needs no network.
    private func isPrivateHost(_ address: String) -> Bool {
        guard let host = HostPort(text: address)?.host.lowercased() else { return false }
        if let numeric = IPAddress(host) { return numeric.isPrivate }
        // RFC 6762 §3 and appendix G, RFC 8375.
        let suffixes = [".local", ".internal", ".intranet", ".private", ".corp", ".home", ".lan", ".home.arpa"]
        return !host.contains(bytes: ".") || suffixes.contains(where: host.hasSuffix)
    }

    private func readSenderPolicy(_ section: ConfigurationSection, into upstream: inout Upstream) {
        let expectation =
            "the SPF mechanism that this upstream needs, such as \"include:spf.example.com\" or \"ip4:203.0.113.7\""
        for item in section.strings("spf", expectation) ?? [] {
            if let record = try? SPFRecord("v=spf1 \(item.text)"), record.terms.count == 1 {
                upstream.spf.append(item.text)
            } else {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            }
        }
    }

    private func readUpstreamName(_ section: ConfigurationSection) -> String {
        guard let name = section.string("name", "a short name such as \"own\"") else {
            if section.value("name") == nil {
                section.addError("name", "missing: expected a short name such as \"own\"")
            }
            return ""
        }
        let allowed = name.utf8.allSatisfy {
            (0x61...0x7a).contains($0 | 0x20) || (0x30...0x39).contains($0) || $0 == 0x2d || $0 == 0x2e || $0 == 0x5f
        }
        if !allowed || name.utf8.count > 32 {
            section.addError("name", "expected up to 32 letters, digits, dots, hyphens or underscores, got \"\(name)\"")
        } else if ["explain", "reset"].contains(name) {
            section.addError("name", "\"\(name)\" is reserved as a subcommand of baton upstreams; choose another name")
        } else if upstreams.contains(where: { $0.name == name }) {
            section.addError("name", "two upstreams are named \"\(name)\"; names must be unique")
        }
        return name
    }

    private func readUpstreamAddresses(_ section: ConfigurationSection) -> [String] {
        let expectation = "a host and port such as \"smtp.example.com:587\""
        guard let items = section.strings("address", expectation) else {
            if section.value("address") == nil {
                section.addError("address", "missing: expected [\"smtp.example.com:25\"]")
            }
            return []
        }
        if items.isEmpty { section.addError("address", "expected at least one \(expectation.dropFirst(2)), got none") }
        if items.count > 32 { section.addError("address", "expected at most 32 addresses, got \(items.count)") }
        var result: [String] = []
        for item in items {
            if let parsed = HostPort(text: item.text), parsed.port > 0 {
                result.append(parsed.description)
            } else {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            }
        }
        return result
    }

    private func readUpstreamLimits(_ section: ConfigurationSection, into upstream: inout Upstream) {
        upstream.weight = section.number("weight", in: 0...1_000_000) ?? upstream.weight
        upstream.maximumConnections =
            section.integer("maximumConnections", in: Upstream.connectionRange) ?? upstream.maximumConnections
        upstream.maximumMessagesPerConnection =
            section.integer("maximumMessagesPerConnection", in: 1...1_000_000) ?? upstream.maximumMessagesPerConnection
        upstream.idleTimeout = section.duration("idleTimeout", in: .zero...Duration.hours(1)) ?? upstream.idleTimeout
        upstream.pipelining = section.boolean("pipelining") ?? upstream.pipelining
        upstream.chunking = section.boolean("chunking") ?? upstream.chunking
        upstream.maximumRecipients = section.integer("maximumRecipients", in: 1...50_000) ?? upstream.maximumRecipients
        upstream.maximumMessageSize = section.size("maximumMessageSize", in: .kibibytes(1)...ByteCount.gibibytes(1))
        upstream.nullSender = section.boolean("nullSender") ?? upstream.nullSender
    }

    private func readHeaderEdits(_ section: ConfigurationSection, into upstream: inout Upstream) {
        upstream.singleSignature = section.boolean("singleSignature")
        for field in readHeaderFields(section, "defaultHeaders") {
            // Allow only ASCII `X-` fields, because they are added after DKIM signing and after the decision about SMTPUTF8.
            if !field.name.lowercased().hasPrefix("x-") || !field.value.allSatisfy(\.isASCII) {
                section.addError("defaultHeaders", "\(field.name): expected a name that starts with X-, and ASCII text")
            }
            upstream.defaultHeaders[field.name] = field.value
        }
    }

    private func readTimeouts(_ section: ConfigurationSection, into upstream: inout Upstream) {
        let keys = ["connect", "greeting", "command", "data", "finalDot"]
        guard let timeouts = section.section("timeouts", keys: keys) else { return }
        let range = Duration.milliseconds(100)...Duration.hours(1)
        upstream.timeouts.connect = timeouts.duration("connect", in: range) ?? upstream.timeouts.connect
        upstream.timeouts.greeting = timeouts.duration("greeting", in: range) ?? upstream.timeouts.greeting
        upstream.timeouts.command = timeouts.duration("command", in: range) ?? upstream.timeouts.command
        upstream.timeouts.data = timeouts.duration("data", in: range) ?? upstream.timeouts.data
        upstream.timeouts.finalDot = timeouts.duration("finalDot", in: range) ?? upstream.timeouts.finalDot
        if upstream.timeouts.finalDot < .minutes(1) {
            timeouts.addWarning(
                "finalDot",
                "too short: a slow reply counts as no reply, so the message may be "
                    + "delivered twice (RFC 5321 recommends 10 minutes)")
        }
    }
}
