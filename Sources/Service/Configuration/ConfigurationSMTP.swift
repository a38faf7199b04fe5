import EventLoop
import Primitives
import Routing
import SMTP

extension Configuration {
    private static let smtpKeys =
        [
            "hostname", "postmaster", "listeners", "usersFile", "relayFrom", "maximumMessageSize", "maximumRecipients",
            "maximumConnections", "maximumConnectionsPerAddress", "maximumMessagesPerSession", "maximumSessionAge",
            "maximumHold", "addMissingHeaders", "keepBcc", "domain", "idempotencyHeader", "perAddress", "senderDomains",
            "earlyTalkers", "tarpit", "foreignFrom", "hideClient", "rejectSenders",
        ] + smtpTLSKeys

    mutating func readSMTP(_ file: ConfigurationSection, _ directory: String) {
        guard let section = file.section("smtp", keys: Configuration.smtpKeys) else {
            if file.value("smtp") == nil {
                file.error("smtp", "missing: expected smtp: { hostname: …, listeners: […] }")
            }
            return
        }
        readNames(section)
        readListeners(section, directory)
        readCertificates(section, directory)
        smtp.usersFile = section.string("usersFile").map { resolve($0, directory) }
        checkUsersFile(section)
        readRelayFrom(section)
        readRelayFromCertificates(section)
        readLimits(section)
        readClientRestrictions(section)
    }

    private mutating func readNames(_ section: ConfigurationSection) {
        if let hostname = section.string("hostname") {
            if isDomainName(hostname) {
                smtp.hostname = hostname
            } else {
                section.error(
                    "hostname", "expected a full host name such as \"relay.example.net\", got \"\(hostname)\"")
            }
        } else if section.value("hostname") == nil {
            section.error(
                "hostname", "missing: expected the host name for the SMTP greeting, such as \"relay.example.net\"")
        }
        if let domain = section.string("domain") {
            if isDomainName(domain) {
                smtp.domain = domain
            } else {
                section.error("domain", "expected a domain such as \"example.com\", got \"\(domain)\"")
            }
        }
        if let postmaster = section.string("postmaster") {
            if let address = try? Address(path: postmaster.utf8), !address.domain.isEmpty {
                smtp.postmaster = postmaster
            } else {
                section.error(
                    "postmaster", "expected a mail address such as \"ops@example.net\", got \"\(postmaster)\"")
            }
        } else {
            smtp.postmaster = "postmaster@\(smtp.hostname)"
        }
    }

    private mutating func readListeners(_ section: ConfigurationSection, _ directory: String) {
        guard let items = section.list("listeners") else {
            if section.value("listeners") == nil {
                section.error("listeners", "missing: expected listeners: [{ address: \"0.0.0.0:25\" }]")
            }
            return
        }
        if items.isEmpty { section.error("listeners", "expected at least one listener, got none") }
        if items.count > 32 { section.error("listeners", "expected at most 32 listeners, got \(items.count)") }
        for item in items.prefix(32) {
            guard
                let entry = ConfigurationSection(
                    item.value, at: item.path,
                    keys: ["address", "proxyProtocol", "xclient", "malformed"] + Configuration.listenerTLSKeys
                        + Configuration.listenerLoginKeys,
                    section.report)
            else { continue }
            readListener(entry, directory)
        }
    }

    private mutating func readListener(_ entry: ConfigurationSection, _ directory: String) {
        if entry.value("address") == nil {
            entry.error("address", "missing: expected an address and port such as \"0.0.0.0:25\"")
        }
        let balancers = entry.ranges("proxyProtocol", "a balancer's address or network such as \"10.0.0.9/32\"")
        let proxies = entry.ranges("xclient", "a proxy's address or network such as \"10.0.0.9/32\"")
        for (key, ranges) in [("proxyProtocol", balancers), ("xclient", proxies)] {
            if let open = ranges.first(where: { $0.prefixLength == 0 }) {
                entry.warning(key, "\(open) matches every address: any client could impersonate any other")
            }
        }
        guard let address = entry.hostPort("address") else { return }
        if address.port != 0, smtp.listeners.contains(where: { $0.address == address }) {
            entry.error("address", "\(address) is listed twice")
        }
        var listener = Listener(address: address, proxyProtocol: balancers, xclient: proxies)
        readTLS(entry, into: &listener, directory)
        readAuthentication(entry, into: &listener)
        listener.malformed = entry.choice("malformed", of: ContentCollector.Malformed.allCases) ?? listener.malformed
        smtp.listeners.append(listener)
    }

    private mutating func readRelayFrom(_ section: ConfigurationSection) {
        smtp.relayFrom = section.ranges("relayFrom", "an address or a network such as \"10.0.0.0/8\"")
        // Warn about prefixes shorter than /7. No organisation has such a network; the largest legitimate one is fc00::/7.
        for range in smtp.relayFrom where range.prefixLength < 7 {
            let extent = range.prefixLength == 0 ? "every address" : "much of the internet"
            section.warning(
                "relayFrom", "\(range) matches \(extent): this is an open relay, and will be abused within hours")
        }
        let balancers = Set(smtp.listeners.flatMap(\.proxyProtocol))
        for balancer in balancers.sorted(by: { $0.description < $1.description }) {
            guard smtp.relayFrom.contains(where: { $0.overlaps(balancer) }) else { continue }
            section.warning(
                "relayFrom",
                "includes the load balancer \(balancer): a connection for which it names no "
                    + "client (LOCAL, UNKNOWN) may relay to any address")
        }
        for proxy in Set(smtp.listeners.flatMap(\.xclient)).sorted(by: { $0.description < $1.description }) {
            guard smtp.relayFrom.contains(where: { $0.overlaps(proxy) }) else { continue }
            section.warning(
                "relayFrom",
                "includes the proxy \(proxy): mail that it sends without XCLIENT may be relayed to any address")
        }
        let acceptsLogins = smtp.listeners.contains { $0.authentication != .off }
        if smtp.relayFrom.isEmpty, !acceptsLogins, section.value("relayFromCertificates") == nil,
            section.report.errors.isEmpty
        {
            section.warning(
                "relayFrom", "empty: every client is rejected with 550 5.7.1; list the networks that may relay")
        }
    }

    private mutating func readLimits(_ section: ConfigurationSection) {
        smtp.maximumMessageSize =
            section.size("maximumMessageSize", in: .kibibytes(64)...ByteCount.gibibytes(1)) ?? smtp.maximumMessageSize
        // RFC 5321 §4.5.3.1.8: at least 100 recipients.
        smtp.maximumRecipients = section.integer("maximumRecipients", in: 100...50_000) ?? smtp.maximumRecipients
        smtp.maximumConnections = section.integer("maximumConnections", in: 1...100_000) ?? smtp.maximumConnections
        smtp.maximumConnectionsPerAddress =
            section.integer("maximumConnectionsPerAddress", in: 1...100_000) ?? smtp.maximumConnectionsPerAddress
        smtp.maximumMessagesPerSession = section.integer("maximumMessagesPerSession", in: 1...10_000_000)
        smtp.maximumSessionAge = section.duration("maximumSessionAge", in: .seconds(10)...Duration.days(7))
        if let value = section.value("maximumHold") {
            if case .string("off") = value.kind {
                smtp.maximumHold = nil
            } else if let longest = section.duration("maximumHold", in: .minutes(1)...Duration.days(366)) {
                smtp.maximumHold = longest
            }
        }
        smtp.addMissingHeaders = section.boolean("addMissingHeaders") ?? smtp.addMissingHeaders
        smtp.hideClient = section.boolean("hideClient") ?? smtp.hideClient
        smtp.keepBcc = section.boolean("keepBcc") ?? smtp.keepBcc
        if case .string("")? = section.value("idempotencyHeader")?.kind {
            smtp.idempotencyHeader = ""
        } else if let name = section.string("idempotencyHeader") {
            let isName = name.utf8.count <= 70 && name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != 0x3a }
            if isName {
                smtp.idempotencyHeader = name
            } else {
                section.error(
                    "idempotencyHeader",
                    "expected the name of a header field such as \"Idempotency-Key\", or \"\" for none, got \"\(name)\""
                )
            }
        }
    }
}

extension Configuration {
    /// Reads the restrictions on clients: sender domains, early talkers, foreign From, tarpit and rates per address.
    private mutating func readClientRestrictions(_ section: ConfigurationSection) {
        smtp.senderDomains = (section.strings("senderDomains", "a domain such as \"example.com\"") ?? []).compactMap {
            guard !$0.text.contains("@") else {
                section.report.error(
                    $0.path, $0.value.place, "expected a domain such as \"example.com\", got \"\($0.text)\"")
                return nil
            }
            return Glob($0.text)
        }
        let rejected = section.values(
            "rejectSenders", "an address, a domain or a pattern with *", AddressPatterns.pattern)
        if !rejected.isEmpty { smtp.rejectedSenders = AddressPatterns(rejected) }
        smtp.earlyTalkers = section.choice("earlyTalkers", of: EarlyTalkers.allCases) ?? smtp.earlyTalkers
        smtp.foreignFrom = section.choice("foreignFrom", of: ForeignFrom.allCases) ?? smtp.foreignFrom
        smtp.tarpit = section.duration("tarpit", in: .zero...Duration.minutes(1)) ?? smtp.tarpit
        guard let limits = section.section("perAddress", keys: ["rate", "connectionRate", "errorRate"]) else { return }
        smtp.perAddress.rates = rates(limits)
        smtp.perAddress.connectionRate = plainRate(limits, "connectionRate", or: smtp.perAddress.connectionRate)
        smtp.perAddress.errorRate = plainRate(limits, "errorRate", or: smtp.perAddress.errorRate)
    }

    /// Lowers `smtp.maximumMessageSize` to the largest size that an upstream accepts. A larger message would bounce,
    /// perhaps to a forged sender, so it is rejected at once instead.
    mutating func fitMessageSize(_ file: ConfigurationSection) {
        let limits = upstreams.compactMap(\.maximumMessageSize)
        guard let largest = limits.max(), limits.count == upstreams.count else { return }
        // Leaves room for the header fields that Baton adds to each message.
        let fitting = ByteCount(bytes: largest.bytes - min(largest.bytes / 2, 4096))
        guard fitting < smtp.maximumMessageSize else { return }
        smtp.maximumMessageSize = fitting
        if let section = file.value("smtp"), case .object(let members) = section.kind,
            let given = members.first(where: { $0.key == "maximumMessageSize" })
        {
            file.report.warning(
                "smtp.maximumMessageSize", given.place,
                "no upstream accepts more than \(largest), so larger mail is rejected"
            )
        }
    }

    /// Reads a rate without a unit of recipients or messages, such as `"300/m"`. Returns nil for `"off"`.
    func plainRate(_ section: ConfigurationSection, _ key: String, or standard: Rate?) -> Rate? {
        let expectation = "\"off\" or a rate such as \"300/m\" (per s, m, h or d)"
        guard let text = section.string(key, expectation), text != "off" else {
            return section.value(key) == nil ? standard : nil
        }
        let rate = Rate(text: text)
        if rate == nil || text.contains(where: { $0.isLetter && !"smhd".contains($0) }) {
            section.error(key, "expected \(expectation), got \"\(text)\"")
        }
        return rate
    }
}

extension AddressRange {
    /// Whether any address is in both ranges. Two CIDR blocks overlap only if one contains the other.
    func overlaps(_ other: AddressRange) -> Bool { contains(other.base) || other.contains(base) }
}

/// Whether the text consists of labels of up to 63 letters, digits and hyphens (RFC 1123 §2.1). A single label is
/// valid, for test setups.
package func isDomainName(_ text: String) -> Bool {
    guard !text.isEmpty, text.utf8.count <= 255 else { return false }
    return text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { label in
        !label.isEmpty && label.utf8.count <= 63 && label.first != "-" && label.last != "-"
            && label.utf8.allSatisfy { byte in
                (0x61...0x7a).contains(byte | 0x20) || (0x30...0x39).contains(byte) || byte == 0x2d
            }
    }
}
