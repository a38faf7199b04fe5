import Primitives
import Routing
import SMTP

extension Configuration {
    mutating func readDelivery(_ file: ConfigurationSection, _ directory: String) {
        let keys = [
            "retry", "lifetime", "nullSenderLifetime", "delayWarning", "uncertain", "bounces", "softBounce",
            "drainTimeout", "replyRules", "checkInterval",
        ]
        guard let section = file.section("delivery", keys: keys) else { return }
        delivery.retry = retryWaits(section) ?? delivery.retry
        delivery.lifetime = section.duration("lifetime", in: Configuration.lifetimes) ?? delivery.lifetime
        delivery.nullSenderLifetime =
            section.duration("nullSenderLifetime", in: Configuration.lifetimes) ?? delivery.nullSenderLifetime
        delivery.delayWarning = durationOrOff(section, "delayWarning", in: .seconds(10)...Duration.days(60), like: "4h")
        if section.value("checkInterval") != nil {
            delivery.checkInterval = durationOrOff(
                section, "checkInterval", in: .seconds(5)...Duration.days(1), like: "5m")
        }
        delivery.uncertain = section.choice("uncertain", of: [.resend, .hold]) ?? delivery.uncertain
        delivery.drainTimeout =
            section.duration("drainTimeout", in: .seconds(1)...Duration.minutes(10)) ?? delivery.drainTimeout
        delivery.softBounce = section.boolean("softBounce") ?? delivery.softBounce
        if delivery.softBounce {
            section.warning("softBounce", "enabled: mail that upstreams reject permanently is retried until it expires")
        }
        delivery.replyRulesFile = section.string("replyRules", "a file's path").map { resolve($0, directory) }
        readBounces(section)
    }

    mutating func readRouting(_ file: ConfigurationSection) {
        let keys = ["halfLife", "exponent", "exploration", "costPreference", "targetDelay"]
        guard let section = file.section("routing", keys: keys) else { return }
        routing.halfLife = section.duration("halfLife", in: .minutes(1)...Duration.days(7)) ?? routing.halfLife
        routing.exponent = section.number("exponent", in: 0...10) ?? routing.exponent
        routing.exploration = section.number("exploration", in: 0...0.2) ?? routing.exploration
        routing.costPreference = section.number("costPreference", in: 0...10) ?? routing.costPreference
        routing.targetDelay =
            section.duration("targetDelay", in: .seconds(5)...Duration.hours(1)) ?? routing.targetDelay
    }

    mutating func readSuppressions(_ file: ConfigurationSection) {
        guard let section = file.section("suppressions", keys: ["check", "hardBounces", "expiry", "outageDeferral"])
        else { return }
        suppressions.check = section.choice("check", of: Suppressions.Check.allCases) ?? suppressions.check
        suppressions.hardBounces = section.boolean("hardBounces") ?? suppressions.hardBounces
        suppressions.expiry = section.duration("expiry", in: .hours(1)...Duration.days(3650)) ?? suppressions.expiry
        suppressions.outageDeferral =
            section.duration("outageDeferral", in: .seconds(10)...Duration.days(3)) ?? suppressions.outageDeferral
    }

    mutating func readSenderReputation(_ file: ConfigurationSection) {
        let keys = ["policy", "exemptUsers", "exemptClients", "exemptRecipients"]
        guard let section = file.section("senderReputation", keys: keys) else { return }
        senderReputation.policy = section.choice("policy", of: SenderReputationSettings.Policy.allCases) ?? .warn
        senderReputation.exemptUsers = Set(
            section.values("exemptUsers", "the name of an API key or a user") { $0.isEmpty ? nil : $0 })
        senderReputation.exemptClients = section.ranges(
            "exemptClients", "an address or a network such as \"10.0.0.0/8\"")
        senderReputation.exemptRecipients = section.values(
            "exemptRecipients", "an address, or a pattern such as \"*@example.com\""
        ) {
            $0.contains(bytes: "@") ? Glob(($0.hasPrefix(bytes: "@") ? "*" : "") + $0.lowercased()) : nil
        }
    }

    private func durationOrOff(
        _ section: ConfigurationSection, _ key: String, in range: ClosedRange<Duration>, like example: String
    ) -> Duration? {
        guard let value = section.value(key) else { return nil }
        if case .string("off") = value.kind { return nil }
        guard case .string(let text) = value.kind, Duration(text: text) != nil else {
            section.error(key, "expected \"off\" or a duration such as \"\(example)\", got \(value.described)")
            return nil
        }
        return section.duration(key, in: range)
    }

    private mutating func readBounces(_ section: ConfigurationSection) {
        guard let bounces = section.section("bounces", keys: ["send", "from", "upstreams", "rate"]) else { return }
        delivery.bounces.send = bounces.boolean("send") ?? true
        if let from = bounces.string("from") {
            if (try? Address(path: from.utf8)) != nil {
                delivery.bounces.from = from
            } else {
                bounces.error("from", "expected a mail address such as \"postmaster@example.net\", got \"\(from)\"")
            }
        }
        delivery.bounces.upstreams = names(bounces, "upstreams")
        delivery.bounces.rate = plainRate(bounces, "rate", or: delivery.bounces.rate)
    }
}
