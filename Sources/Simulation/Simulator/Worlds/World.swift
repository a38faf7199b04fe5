import Node
import Routing

/// A small user's day: a setup, its mail, the usual noise, and a few troubles. It says nothing about what a relay does.
struct World {
    enum Setup { case relayHost, twoAddresses, fallback, direct }

    struct Mail {
        /// Measured from the start of the world.
        var at: Duration
        /// Nil for a bounce.
        var sender: String?
        var recipients: [String]
        var isSpam = false
    }

    struct Host {
        let name: String
        let upstream: Upstream
    }

    let setup: Setup
    let nodeCount: Int
    let configuration: NodeConfiguration
    /// In order of time.
    let mail: [Mail]
    let troubles: [Trouble]

    /// When the last mail has been submitted and the last trouble is over.
    var end: Duration { (troubles.filter { !$0.isNoise }.map(\.period.upperBound) + mail.map(\.at)).max() ?? .zero }

    static func domain(of address: String) -> String { String(address.drop { $0 != "@" }.dropFirst()) }

    /// A domain's MX hosts, best first.
    static func mailHosts(of domain: String) -> [String] {
        switch domain {
        case "gmail.com": ["gmail-smtp-in.l.google.com", "alt1.gmail-smtp-in.l.google.com"]
        case "outlook.com": ["outlook-com.olc.protection.outlook.com"]
        default: domain.hasPrefix("firm1") ? ["mx.\(domain)"] : ["mx1.\(domain)", "mx2.\(domain)"]
        }
    }

    /// The hosts that can take mail for a domain, in the configured order.
    func hosts(for domain: String) -> [Host] {
        configuration.upstreams.flatMap { upstream in
            (upstream.kind == .mx ? Self.mailHosts(of: domain) : upstream.addresses).map {
                Host(name: $0, upstream: upstream)
            }
        }
    }
}
