internal import Primitives

/// Turns canonical maps, masquerading and generic maps into `rewrite` rules for the envelope sender and From.
struct SenderRewriting {
    private(set) var rules: [JSON] = []
    /// Senders that a generic map rewrites. Postfix routes them by the original address, but Baton by the rewritten one.
    private(set) var sendersRewrittenByGenericMap: [(pattern: String, before: String, after: String)] = []
    let envelopeMaps, headerMaps: [AddressMap]
    let generic: AddressMap
    /// The envelope sender of bounces in Postfix's queue. It is `<>`, unless a canonical map matches any text.
    let queuedNullSender: String
    /// The envelope sender with which bounces leave; nil if that is the null sender.
    let replacementOfNullSender: String?

    init(_ converter: Converter) {
        generic = converter.addressMap("smtp_generic_maps", isNarrowed: false)
        envelopeMaps = converter.canonicalMaps(for: "envelope_sender", isNarrowed: false)
        headerMaps = converter.canonicalMaps(for: "header_sender", isNarrowed: false)
        let replaced = converter.canonicalized("<>", by: envelopeMaps)
        queuedNullSender = replaced.asRewriteTarget(of: "<>") ?? "<>"
        replacementOfNullSender = queuedNullSender == "<>" ? nil : converter.rewrite(queuedNullSender, by: generic)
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
            // Canonical maps change the header of local programs' mail, and by default that of no other machine.
            if !rewritesAllHeaders, localAuthor != remoteAuthor {
                add(author: localAuthor, client: [.init("client", ["127.0.0.1", "::1"])])
                if clients.contains("permit_sasl_authenticated") {
                    add(author: localAuthor, client: [.init("user", "*")])
                }
                if clients != ["permit_inet_interfaces"] {
                    converter.addDifference(
                        "local_header_rewrite_clients",
                        "canonical maps change From for 127.0.0.1 and ::1, and for logins if this setting permits them")
                }
            }
            add(author: rewritesAllHeaders ? localAuthor : remoteAuthor)
        }
        guard !patterns.isEmpty else { return }
        converter.addDifference(
            "address rewriting",
            "Baton rewrites From only together with the envelope sender, and no other header field")
        if !sendersRewrittenByGenericMap.isEmpty {
            converter.addDifference(
                "smtp_generic_maps",
                "bounces go to the rewritten sender, and no longer follow the original one's aliases")
        }
        if patterns.contains(where: { !$0.localPart.isWildcard }) { converter.warnOfSenderAddressExtensions() }
    }
}

extension Converter {
    func warnOfSenderAddressExtensions() {
        let delimiter = mainParameters["recipient_delimiter"]
        guard let first = delimiter.first else { return }
        addDifference(
            "recipient_delimiter = \(delimiter)", "rules and routes for the sender NAME@ do not match NAME\(first)TAG@")
    }
}
