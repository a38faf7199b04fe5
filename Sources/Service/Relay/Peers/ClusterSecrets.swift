package import EventLoop

/// The TLS pre-shared keys derived from `cluster.secretFiles`.
///
/// The first is offered to peers, and all are accepted. To rotate without an outage, add the new secret on all nodes,
/// then move it to the front on all nodes, then remove the old one.
package struct ClusterSecrets: Sendable {
    let tls: PresharedTLSContext

    /// The cluster's name is mixed into the keys, so that clusters that share a secret by mistake cannot connect.
    package init(_ secrets: [[UInt8]], cluster: String) throws(TLSConfigurationError) {
        var keys: [PresharedKey] = []
        for secret in secrets {
            keys.append(try PresharedKey(secret: secret, context: "baton cluster \(cluster)"))
        }
        tls = try PresharedTLSContext(keys)
    }

    /// Short fingerprints of the secrets, in the order of the files. They are safe to show in `status` and logs.
    package var fingerprints: [String] { tls.keyNames }
}
