package import Configuration
package import EventLoop
internal import Primitives
internal import SMTP

/// The TLS settings for clients: the server's certificates, how client certificates are checked, and which client certificates
/// permit relaying. The settings are rebuilt at each reload; open sessions keep the ones that they started with.
package struct ClientTLS: Sendable {
    package private(set) var server: TLSServerContext
    /// One context per TLS profile. Separate ticket keys stop a session with weak settings from resuming on a strict listener.
    private var contexts: [TLSServerProfile: TLSServerContext] = [:]
    private let checks: [HostPort: TLSClientCheck]
    private let relayFrom: CertificateList

    /// Nil without a certificate.
    package init?(_ smtp: Configuration.SMTP) throws(TLSConfigurationError) {
        guard !smtp.allCertificates.isEmpty else { return nil }
        server = try TLSServerContext(smtp.allCertificates)
        var checks: [HostPort: TLSClientCheck] = [:]
        for listener in smtp.listeners where listener.clientCertificate != .off {
            let demand: TLSClientCheck.Demand = listener.clientCertificate == .required ? .required : .optional
            checks[listener.address] = try TLSClientCheck(demand, authorityFile: listener.clientCAFile)
        }
        self.checks = checks
        relayFrom = smtp.relayFromCertificates
        for profile in Set(smtp.listeners.map(\.tlsProfile)) where profile != .strict {
            contexts[profile] = try TLSServerContext(smtp.allCertificates, profile: profile)
        }
    }

    package func renewing(_ files: CertificateFiles) throws -> ClientTLS {
        var new = self
        (new.server, new.contexts) = try (server.renewing(files), contexts.mapValues { try $0.renewing(files) })
        return new
    }

    func context(for listener: Configuration.Listener) -> TLSServerContext { contexts[listener.tlsProfile] ?? server }

    func check(at listener: HostPort) -> TLSClientCheck? { checks[listener] }

    /// Converts a handshake's result for the session, including whether the client's certificate permits relaying.
    func info(of handshake: EventLoop.TLSInfo) -> SMTP.TLSInfo {
        var info = SMTP.TLSInfo(version: handshake.protocolVersion, cipher: handshake.cipher)
        info.mayRelay =
            handshake.peerCertificate.map { relayFrom.contains($0, isVerified: handshake.verified) } ?? false
        return info
    }
}

/// Limits the number and duration of TLS handshakes with clients.
///
/// Handshakes cost memory and CPU time before the client is authenticated. Above half of the limit the timeout is
/// shorter, so that stalled handshakes soon free their slots.
package struct Handshakes: Hashable, Sendable {
    static let maximum = 1000
    static let timeout = Duration.seconds(60)
    static let shortTimeout = Duration.seconds(10)

    private(set) var count = 0
    package private(set) var failed: UInt64 = 0
    package private(set) var succeeded: UInt64 = 0
    /// Handshakes that were refused because `maximum` were in progress.
    package private(set) var refused: UInt64 = 0

    package init() {}

    /// Reserves a slot and returns the handshake's timeout; nil if no slot is free.
    mutating func begin() -> Duration? {
        guard count < Handshakes.maximum else {
            refused += 1
            return nil
        }
        count += 1
        return count > Handshakes.maximum / 2 ? Handshakes.shortTimeout : Handshakes.timeout
    }

    mutating func end(isDone: Bool) {
        count -= 1
        if isDone { succeeded += 1 } else { failed += 1 }
    }
}
