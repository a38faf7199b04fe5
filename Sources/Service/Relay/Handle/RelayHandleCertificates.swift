package import EventLoop
internal import HTTP
package import Node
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
}

extension PresentedCertificate: ProblemSource {
    package func reportStatus(in status: inout NodeStatus) {
        guard let left = certificate.expiry.map({ $0 - Clock.wall() }), left < certificate.expiryWarningPeriod else {
            return
        }
        status.problems.append(
            Problem(
                .certificateExpiry, severity: left > .zero ? .warning : .degraded,
                summary: left > .zero ? "\(file) expires in \(left.shortDescription)" : "\(file) has expired",
                effect: (left > .zero ? "once it has expired, " : "")
                    + (upstream.map { "\($0) may reject connections from this relay" }
                        ?? "clients that verify it cannot connect"),
                automaticAction: "keeps using the certificate",
                remedy: ["renew it; Baton loads the new files by itself"]))
    }
}
