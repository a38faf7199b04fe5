package import Configuration
internal import Primitives
internal import Routing
package import SMTP

/// Each node's source addresses, upstreams and DKIM keys, which `baton domain check` compares with the DNS.
package struct SendingSetupAnswer: Codable, Equatable, Sendable {
    package struct Upstream: Codable, Equatable, Sendable {
        package var name: String
        /// Each is `host:port`. Empty for an upstream that delivers directly to MX hosts.
        package var addresses: [String]
        /// The SPF mechanisms that a sender domain needs for this upstream, as configured.
        package var spf: [String] = []
        /// Replaces the sender in MAIL FROM; nil keeps the message's own.
        package var envelopeSender: String?
        /// The type of its feedback, if it has any.
        package var feedback: String?
    }

    package struct Key: Codable, Hashable, Sendable {
        package var domain: String
        package var selector: String
        /// The name of the key's DNS record. `text` is the record's content.
        package var record: String
        package var text: String
    }

    package struct Node: Codable, Equatable, Sendable {
        package var name: String
        /// The source addresses of the node's outgoing connections, as far as the node knows them.
        package var addresses: [String]
        package var upstreams: [Upstream]
        /// The DKIM keys that sign mail of the requested domain.
        package var keys: [Key]
    }

    package var nodes: [Node]
    package var silent: [String]
    /// The domain's keys that wait for their DNS records; nil if there are none.
    package var pending: [Key]?

    package init(nodes: [Node], silent: [String]) { (self.nodes, self.silent) = (nodes, silent) }
}

extension SendingSetupAnswer.Node {
    /// - Parameter keys: The keys that currently sign the domain's mail.
    package init(_ configuration: Configuration, domain: String, keys: [DomainKey]) {
        let routed = Route.upstreams(forSenderDomain: domain, in: configuration.routes)
        let upstreams = configuration.upstreams.filter { routed?.contains($0.name) ?? true }
        let direct = upstreams.filter(\.addresses.isEmpty).flatMap(\.sourceAddresses)
        // Find the source addresses of the default routes, by routing to documentation addresses (RFC 5737, RFC 3849).
        let routes = ["192.0.2.1", "2001:db8::1"].compactMap {
            IPAddress($0).flatMap { IPAddress.sourceAddress(towards: $0) }
        }
        let known = [configuration.node.publicAddresses, direct, routes.map(\.description)].first { !$0.isEmpty }
        self.init(
            name: configuration.node.name, addresses: known ?? [],
            upstreams: upstreams.map {
                .init(
                    name: $0.name, addresses: $0.addresses, spf: $0.spf, envelopeSender: $0.envelopeSender,
                    feedback: $0.feedback?.form.rawValue)
            },
            keys: keys.map { SendingSetupAnswer.Key($0) })
    }
}

extension SendingSetupAnswer.Key {
    package init(_ key: DomainKey) {
        self.init(domain: key.domain, selector: key.selector, record: key.recordName, text: KeyRecord(key.key).text)
    }
}
