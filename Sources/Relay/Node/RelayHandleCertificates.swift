package import EventLoop
internal import Node
internal import Primitives
package import SMTPServer

/// A certificate that is in force here: shown to clients, or to an upstream.
package struct ShownCertificate: Hashable, Sendable {
    package var file: String
    package var certificate: TLSCertificate
    /// Nil for one that clients see.
    package var upstream: String?
}

extension RelayHandle {
    /// Whoever renews certificates by hand needs as long.
    private static let notice = Duration.days(14)

    /// As they were read at the start or at the last reload that succeeded.
    package func certificates() async -> [ShownCertificate] {
        let ofMail = await onLoop { [host, server] in
            let own = server.tls?.server.certificates.map {
                ShownCertificate(file: $0.files.certificate, certificate: $0.certificate)
            }
            return (own ?? []) + (host.deliveries?.certificates ?? [])
        }
        // The listener for events has its own, and reads it at the same times: what stands in the file is close enough.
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
