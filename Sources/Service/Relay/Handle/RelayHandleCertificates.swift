package import EventLoop
internal import HTTP
internal import Node
internal import Primitives
package import SMTPServer
internal import Synchronization

/// A certificate that this node presents to clients or to an upstream.
package struct PresentedCertificate: Hashable, Sendable {
    var loaded: LoadedCertificate
    /// Nil for a server certificate.
    package var upstream: String?

    package var file: String { loaded.files.certificate }
    package var certificate: TLSCertificate { loaded.certificate }
}

extension RelayHandle {
    /// The certificates in use, one for each file.
    package func certificates() async -> [PresentedCertificate] {
        var files: Set<String> = []
        return await loadedCertificates().filter { files.insert($0.file).inserted }
    }

    func loadedCertificates() async -> [PresentedCertificate] {
        let (smtp, upstreams) = await onLoop { [self] in
            (server.tls?.defaultContext.certificates ?? [], deliveries.certificates)
        }
        let http = certificateWatch.withLock { $0.listeners }.compactMap(\.certificate)
        return (smtp + http).map { PresentedCertificate(loaded: $0) } + upstreams
    }

    package func tlsHandshakeCounts() async -> TLSHandshakeLimiter {
        await onLoop { [server] in server.handshakeLimiter }
    }

    func certificateProblems() async -> [Problem] {
        let now = Clock.wall()
        let expiring: [Problem] = await certificates().compactMap { shown in
            guard let expiry = shown.certificate.expiry, expiry - now < shown.certificate.expiryWarningPeriod else {
                return nil
            }
            let left = expiry - now
            let file = shown.file
            return Problem(
                .certificateExpiry, severity: left > .zero ? .warning : .degraded,
                summary: left > .zero ? "\(file) expires in \(left.shortDescription)" : "\(file) has expired",
                effect: (left > .zero ? "once it has expired, " : "")
                    + (shown.upstream.map { "\($0) may reject connections from this relay" }
                        ?? "clients that verify it cannot connect"),
                automaticAction: "keeps using the certificate",
                remedy: ["renew it; Baton loads the new files by itself"])
        }
        return expiring + certificateWatch.withLock { $0.problems }
    }
}
