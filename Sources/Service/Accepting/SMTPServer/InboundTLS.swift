package import Configuration
package import EventLoop
internal import SMTP

/// The TLS settings for clients: the server's certificates, how client certificates are checked, and which client certificates
/// permit relaying. The settings are rebuilt at each reload; open sessions keep the ones that they started with.
package struct InboundTLS: Sendable {
    package private(set) var defaultContext: TLSServerContext
    /// One context per TLS profile. Separate ticket keys stop a session with weak settings from resuming on a strict listener.
    private var contexts: [TLSServerProfile: TLSServerContext] = [:]
    private let clientCertificatePolicies: [HostPort: ClientCertificatePolicy]
    private let relayCertificates: CertificateAllowlist

    /// Nil without a certificate.
    package init?(_ smtp: Configuration.SMTP) throws(TLSConfigurationError) {
        guard !smtp.allCertificates.isEmpty else { return nil }
        defaultContext = try TLSServerContext(smtp.allCertificates)
        var checks: [HostPort: ClientCertificatePolicy] = [:]
        for listener in smtp.listeners where listener.clientCertificate != .off {
            let demand: ClientCertificatePolicy.Requirement =
                listener.clientCertificate == .required ? .required : .optional
            checks[listener.address] = try ClientCertificatePolicy(demand, authorityFile: listener.clientCAFile)
        }
        self.clientCertificatePolicies = checks
        relayCertificates = smtp.relayFromCertificates
        for profile in Set(smtp.listeners.map(\.tlsProfile)) where profile != .strict {
            contexts[profile] = try TLSServerContext(smtp.allCertificates, profile: profile)
        }
    }

    package func renewing(_ files: CertificateFiles) throws -> InboundTLS {
        var new = self
        (new.defaultContext, new.contexts) = try (
            defaultContext.reloadingCertificate(files), contexts.mapValues { try $0.reloadingCertificate(files) }
        )
        return new
    }

    func context(for listener: Configuration.Listener) -> TLSServerContext {
        contexts[listener.tlsProfile] ?? defaultContext
    }

    func clientCertificatePolicy(at listener: HostPort) -> ClientCertificatePolicy? {
        clientCertificatePolicies[listener]
    }

    /// Converts a handshake's result for the session, including whether the client's certificate permits relaying.
    func info(of handshake: EventLoop.TLSInfo) -> SMTP.TLSInfo {
        var info = SMTP.TLSInfo(version: handshake.protocolVersion, cipher: handshake.cipher)
        info.mayRelay =
            handshake.peerCertificate.map { relayCertificates.contains($0, isVerified: handshake.verified) } ?? false
        return info
    }
}

/// Limits the number and duration of TLS handshakes with clients.
///
/// Handshakes cost memory and CPU time before the client is authenticated. Above half of the limit the timeout is
/// shorter, so that stalled handshakes soon free their slots.
package struct TLSHandshakeLimiter: Hashable, Sendable {
    static let maximumConcurrent = 1000
    static let timeout = Duration.seconds(60)
    static let overloadTimeout = Duration.seconds(10)

    private(set) var activeCount = 0
    package private(set) var failedCount: UInt64 = 0
    package private(set) var succeededCount: UInt64 = 0
    /// Handshakes that were refused because `maximumConcurrent` were in progress.
    package private(set) var refusedCount: UInt64 = 0

    package init() {}

    /// Reserves a slot and returns the handshake's timeout; nil if no slot is free.
    mutating func begin() -> Duration? {
        guard activeCount < TLSHandshakeLimiter.maximumConcurrent else {
            refusedCount += 1
            return nil
        }
        activeCount += 1
        return activeCount > TLSHandshakeLimiter.maximumConcurrent / 2
            ? TLSHandshakeLimiter.overloadTimeout : TLSHandshakeLimiter.timeout
    }

    mutating func end(isDone: Bool) {
        activeCount -= 1
        if isDone { succeededCount += 1 } else { failedCount += 1 }
    }
}
