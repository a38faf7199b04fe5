package import EventLoop
internal import Node
internal import Primitives
package import SMTPServer

/// A certificate that this node presents to clients or to an upstream.
package struct ShownCertificate: Hashable, Sendable {
    package var file: String
    package var certificate: TLSCertificate
    /// Nil for a server certificate.
    package var upstream: String?
}

extension RelayHandle {
    /// How long before expiry to warn, leaving time for a manual renewal.
    private static let notice = Duration.days(14)

    /// The certificates loaded at start-up or by the last successful reload.
    package func certificates() async -> [ShownCertificate] {
        let ofMail = await onLoop { [host, server] in
            let own = server.tls?.server.certificates.map {
                ShownCertificate(file: $0.files.certificate, certificate: $0.certificate)
            }
            return (own ?? []) + (host.deliveries?.certificates ?? [])
        }
        // Read the feedback listener's certificate from its file. That is close enough, since each reload loads it too.
        guard let file = configuration.feedback.certificateFile, !ofMail.contains(where: { $0.file == file }),
            let certificate = TLSCertificate(file: file)
        else { return ofMail }
        return ofMail + [ShownCertificate(file: file, certificate: certificate)]
    }

    package func handshakes() async -> Handshakes { await onLoop { [server] in server.handshakes } }

    func certificateProblems() async -> [Problem] {
        let now = Clock.wall()
        return await certificates().compactMap { shown in
            guard let expiry = shown.certificate.expiry, expiry - now < RelayHandle.notice else { return nil }
            let left = expiry - now
            let file = shown.file
            return Problem(
                .certificateExpiry, severity: .warning,
                summary: left > .zero ? "\(file) expires in \(left.short)" : "\(file) has expired",
                effect: shown.upstream.map { "once it has expired, \($0) may reject connections from this relay" }
                    ?? "once it has expired, clients that verify it cannot send mail",
                baton: "keeps using the certificate", you: "renew it, then run: systemctl reload baton")
        }
    }
}
