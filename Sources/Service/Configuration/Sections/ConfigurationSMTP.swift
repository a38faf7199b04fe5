import EventLoop
import Primitives
import Routing
import SMTP

extension Configuration {
    mutating func readListeners(_ section: ConfigurationSection, _ directory: String) {
        guard let items = section.list("listeners") else { return }
        if items.isEmpty { section.addError("listeners", "expected at least one listener, got none") }
        if items.count > 32 { section.addError("listeners", "expected at most 32 listeners, got \(items.count)") }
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
            entry.addError("address", "missing: expected an address and port such as \"0.0.0.0:25\"")
        }
        let balancers = entry.addressRanges("proxyProtocol", "a balancer's address or network such as \"10.0.0.9/32\"")
        let proxies = entry.addressRanges("xclient", "a proxy's address or network such as \"10.0.0.9/32\"")
        for (key, ranges) in [("proxyProtocol", balancers), ("xclient", proxies)] {
            if let open = ranges.first(where: { $0.prefixLength == 0 }) {
                entry.addWarning(key, "\(open) matches every address: any client could impersonate any other")
            }
        }
        guard let address = entry.hostPort("address") else { return }
        if address.port != 0, smtp.listeners.contains(where: { $0.address == address }) {
            entry.addError("address", "\(address) is listed twice")
        }
        var listener = Listener(address: address, proxyProtocol: balancers, xclient: proxies)
        readTLS(entry, into: &listener, directory)
        readAuthentication(entry, into: &listener)
        listener.malformed =
            entry.choice("malformed", of: ContentCollector.MalformedMailPolicy.allCases) ?? listener.malformed
        smtp.listeners.append(listener)
    }

    func checkRelayFrom(_ section: ConfigurationSection) {
        // Warn about prefixes shorter than /7. No organisation has such a network; the largest legitimate one is fc00::/7.
        for range in smtp.relayFrom where range.prefixLength < 7 {
            let extent = range.prefixLength == 0 ? "every address" : "much of the internet"
            section.addWarning(
                "relayFrom", "\(range) matches \(extent): this is an open relay, and will be abused within hours")
        }
        let balancers = Set(smtp.listeners.flatMap(\.proxyProtocol))
        for balancer in balancers.sorted(by: { $0.description < $1.description }) {
            guard smtp.relayFrom.contains(where: { $0.overlaps(balancer) }) else { continue }
            section.addWarning(
                "relayFrom",
                "includes the load balancer \(balancer): a connection for which it names no "
                    + "client (LOCAL, UNKNOWN) may relay to any address")
        }
        for proxy in Set(smtp.listeners.flatMap(\.xclient)).sorted(by: { $0.description < $1.description }) {
            guard smtp.relayFrom.contains(where: { $0.overlaps(proxy) }) else { continue }
            section.addWarning(
                "relayFrom",
                "includes the proxy \(proxy): mail that it sends without XCLIENT may be relayed to any address")
        }
        let acceptsLogins = smtp.listeners.contains { $0.authentication != .off }
        if smtp.relayFrom.isEmpty, !acceptsLogins, section.value("relayFromCertificates") == nil,
            section.report.errors.isEmpty
        {
            section.addWarning(
                "relayFrom", "empty: every client is rejected with 550 5.7.1; list the networks that may relay")
        }
    }

    mutating func readRejectedSenders(_ section: ConfigurationSection) {
        let rejected = section.values(
            "rejectSenders", "an address, a domain or a pattern with *", AddressPatterns.pattern)
        if !rejected.isEmpty { smtp.rejectedSenders = AddressPatterns(rejected) }
    }

    /// Lowers `smtp.maximumMessageSize` to the largest size that an upstream accepts. A larger message would bounce,
    /// perhaps to a forged sender, so it is rejected at once instead.
    mutating func capMessageSizeToUpstreams(_ file: ConfigurationSection) {
        let limits = upstreams.compactMap(\.maximumMessageSize)
        guard let largest = limits.max(), limits.count == upstreams.count else { return }
        // Leaves room for the header fields that Baton adds to each message.
        let fitting = ByteCount(bytes: largest.bytes - min(largest.bytes / 2, 4096))
        guard fitting < smtp.maximumMessageSize else { return }
        smtp.maximumMessageSize = fitting
        if let given = file.value("smtp")?.member("maximumMessageSize") {
            file.report.addWarning(
                "smtp.maximumMessageSize", given.position,
                "no upstream accepts more than \(largest), so larger mail is rejected"
            )
        }
    }
}

extension AddressRange {
    /// Whether any address is in both ranges. Two CIDR blocks overlap only if one contains the other.
    func overlaps(_ other: AddressRange) -> Bool { contains(other.base) || other.contains(base) }

    func covers(_ other: AddressRange) -> Bool { prefixLength <= other.prefixLength && contains(other.base) }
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
