import Primitives
package import Routing
package import SMTP

extension Configuration {
    /// The section `canary`. Without seeds, none is sent.
    package struct Canary: Hashable, Sendable {
        package enum Policy: String, Hashable, Sendable, CaseIterable { case move, warn }

        package var from: Address?
        package var seeds: [Seed] = []
        /// Empty for all.
        var upstreams: [String] = []
        package var interval = Duration.hours(1)
        package var timeout = Duration.minutes(15)
        package var policy = Policy.move

        /// For each upstream, apart from the rounds after a change.
        package var messagesPerDay: Int { seeds.count * Int((Duration.days(1) / interval).rounded(.up)) }
    }

    /// An address that receives canaries.
    package struct Seed: Hashable, Sendable {
        package let address: Address
        /// The mailbox provider for which the seed stands; nil if it stands only for its own domain. It is never learned from
        /// MX hosts, because each customer of a hosting provider has its own filter rules.
        package var provider: String?
        package var imap: IMAPAccount?

        package init(_ address: Address) {
            self.address = address
            let known = Providers.builtIn.peekProvider(address.domainKey)
            provider = known == .other ? nil : Providers.builtIn.name(known)
        }

        package var providerOrDomain: String { provider ?? address.domainKey }
    }

    private static let maximumSeeds = 10

    package var canaryUpstreams: [Upstream] {
        canary.seeds.isEmpty ? [] : upstreams.filter { canary.upstreams.isEmpty || canary.upstreams.contains($0.name) }
    }

    /// Nil if canaries are off.
    package var canaryQuotaDescription: String? {
        let names = canaryUpstreams.map(\.name)
        guard !names.isEmpty else { return nil }
        return "canaries use \(canary.messagesPerDay) a day of the quota of \(names.count > 1 ? "each of " : "")"
            + "\(names.joinedAsList()), and \(canary.seeds.count) more after a change"
    }

    /// Describes the settings that can change a canary's result, identically on all nodes.
    package var canaryChecksumInput: String { upstreamsChecksumInput + canonicalDescription(canary) }

    /// Each entry is an address, or `{ address, provider, imap }`.
    mutating func readSeeds(_ section: ConfigurationSection, _ directory: String) {
        guard let items = section.list("seeds") else { return }
        guard items.count <= Self.maximumSeeds else {
            return section.addError("seeds", "expected at most \(Self.maximumSeeds) seeds, got \(items.count)")
        }
        for (value, path) in items {
            let seed =
                if case .object = value.kind {
                    ConfigurationSection(value, at: path, keys: ["address", "provider", "imap"], section.report)
                        .flatMap { readSeed($0, directory) }
                } else {
                    section.asciiAddress(value, at: path).map { Seed($0) }
                }
            guard let seed else { continue }
            if canary.seeds.contains(where: {
                canonicalAddress($0.address.bytes) == canonicalAddress(seed.address.bytes)
            }) {
                section.report.addError(path, value.position, "\(seed.address) is listed twice; remove one")
            } else if !recipients.permits(seed.address) {
                section.report.addError(
                    path, value.position, "\(seed.address) may get no mail: add it to recipients.allow")
            }
            canary.seeds.append(seed)
        }
    }

    private func readSeed(_ section: ConfigurationSection, _ directory: String) -> Seed? {
        section.require("address", "a mail address such as \"seed@example.net\"")
        guard var seed = section.asciiAddress("address").map({ Seed($0) }) else { return nil }
        if let name = section.string("provider") {
            seed.provider = Providers.builtIn.name(for: name.lowercased())
            if seed.provider == nil || seed.provider == "other" {
                section.addError(
                    "provider", "expected a mailbox provider such as \"google\" or \"microsoft\", got \"\(name)\"")
            }
        }
        seed.imap = section.section("imap", keys: Self.imapKeys).flatMap {
            readIMAPAccount($0, user: seed.address.description, directory)
        }
        return seed
    }

    func warnOfCanaryQuota(_ section: ConfigurationSection) {
        for upstream in canaryUpstreams {
            guard let quota = upstream.rates.map({ $0.perSecond * Duration.days(1).inSeconds }).min(),
                Double(canary.messagesPerDay) > quota / 10
            else { continue }
            section.addWarning(
                "interval",
                "canaries use \(canary.messagesPerDay) of the \(Int(quota.rounded())) messages that \(upstream.name) may send "
                    + "a day: choose a longer interval, or fewer seeds")
        }
    }
}

extension Address {
    /// An address that every upstream can carry; nil for any other text.
    package init?(ascii text: String) {
        guard let address = (try? Address(path: text.utf8))?.withASCIIDomain, address.hasDomain,
            !address.isInternationalized
        else { return nil }
        self = address
    }
}
