internal import Primitives
internal import SMTP

/// Turns canonical maps, masquerading and generic maps into `rewrite` rules for the envelope sender and From.
struct SenderRewriting {
    private(set) var rules: [JSON] = []
    /// Senders that a generic map rewrites. Postfix routes them by the original address, but Baton by the rewritten one.
    private(set) var sendersRewrittenByGenericMap: [(pattern: String, before: String, after: String)] = []

    init(_ converter: Converter) {
        let generic = converter.addressMap("smtp_generic_maps", isNarrowed: false)
        let (envelopeMaps, headerMaps) = (
            converter.senderMaps("envelope_sender"), converter.senderMaps("header_sender")
        )
        let clients = converter.mainParameters["local_header_rewrite_clients"].postfixListItems
        let rewritesAllHeaders =
            clients.contains("static:all") || clients.contains("permit_mynetworks")
            || !converter.mainParameters.untrackedValue("remote_header_rewrite_domain").isEmpty
        let patterns = AddressMap.patterns(of: envelopeMaps + headerMaps + [generic]).filter { $0 != "<>" }
        for pattern in patterns {
            let queued = converter.canonicalized(pattern.sampleMatchingAddress, by: envelopeMaps)
            let sent = converter.rewrite(queued, by: generic)
            if sent != queued { sendersRewrittenByGenericMap.append((pattern, queued, sent)) }
            let localAuthor = converter.rewrite(
                converter.canonicalized(pattern.sampleMatchingAddress, by: headerMaps), by: generic)
            let remoteAuthor = converter.rewrite(pattern.sampleMatchingAddress, by: generic)
            guard let sender = sent.asRewriteTarget(of: pattern) else {
                converter.addDifference(
                    "the sender \(pattern)", "not converted: its replacement is not an address or @domain")
                continue
            }
            func add(author: String, client: [Setting] = []) {
                var members = (pattern == "*" ? [] : [Setting("sender", pattern)]) + client
                members.append(.init("envelopeSender", sender))
                if author != pattern.sampleMatchingAddress, let address = author.asRewriteTarget(of: pattern) {
                    members.append(.init("fromAddress", address))
                }
                rules.append(.object(members))
            }
            // By default, canonical maps change the header only for clients on the same machine.
            if !rewritesAllHeaders, !clients.isEmpty, localAuthor != remoteAuthor {
                add(author: localAuthor, client: [.init("client", ["127.0.0.1", "::1"])])
            }
            add(author: rewritesAllHeaders ? localAuthor : remoteAuthor)
        }
        guard !patterns.isEmpty else { return }
        converter.addDifference(
            "address rewriting",
            "Baton rewrites From only together with the envelope sender, and no other header field")
        if patterns.contains(where: { !$0.localPart.isWildcard }) { converter.warnOfSenderAddressExtensions() }
    }
}

extension Converter {
    fileprivate func senderMaps(_ addressClass: String) -> [AddressMap] {
        var maps = canonicalMaps(for: addressClass, isNarrowed: false)
        let domains = mainParameters.untrackedValue("masquerade_domains").lowercased().postfixListItems
        // Postfix masquerades to the first matching domain. A recursive map does the same only if no domain is another's subdomain.
        let isSimple = !domains.contains { domain in
            domain.hasPrefix("!") || domains.contains { domain.hasSuffix("." + $0) }
        }
        if isSimple, mainParameters.untrackedValue("masquerade_exceptions").isEmpty,
            mainParameters.untrackedValue("masquerade_classes").postfixListItems.contains(addressClass)
        {
            mainParameters.markConverted("masquerade_domains")
            maps.append(
                AddressMap(
                    domains.map { .init(pattern: "*@*." + $0, value: "@" + $0, sourceLocation: "masquerade_domains") }))
        }
        return maps
    }

    func warnOfSenderAddressExtensions() {
        let delimiter = mainParameters["recipient_delimiter"]
        guard let first = delimiter.first else { return }
        addDifference(
            "recipient_delimiter = \(delimiter)", "rules and routes for the sender NAME@ do not match NAME\(first)TAG@")
    }
}
