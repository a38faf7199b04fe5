/// What became of one canary. The property names are JSON keys of `status` and `upstreams test`.
package struct CanaryStatus: Codable, Hashable, Sendable {
    package var id: String
    /// When it was sent, in RFC 3339 format, and by which node.
    package var time: String
    package var node: String
    /// The seed's mailbox provider, or else its domain.
    package var provider: String
    /// Nil for an address that the configuration does not name.
    package var seed: String?
    /// A `CanaryOutcome`. It is a string, so that those of newer versions can be decoded.
    package var result: String
    /// Whether it got as far as Baton can see, and did not fail DMARC.
    package var passed = false
    package var reason: String?
    package var delaySeconds: Double?
    package var spf, dkim, dmarc: String?
    /// The DNS names of the DKIM keys; nil until the canary has been sent.
    package var signedWith: [String]?
    package var remote, tls, reply: String?
    /// The part of its mail for this provider that the upstream keeps; nil unless canaries have moved some.
    package var keptShare: Double?

    package init(id: String, time: String, node: String, provider: String, result: String) {
        (self.id, self.time, self.node, self.provider, self.result) = (id, time, node, provider, result)
    }

    /// The receiver's results, by the name of the method.
    package var authentication: [(method: String, result: String)] {
        [("spf", spf), ("dkim", dkim), ("dmarc", dmarc)].compactMap { method, result in result.map { (method, $0) } }
    }
}
