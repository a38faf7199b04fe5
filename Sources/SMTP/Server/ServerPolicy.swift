package import Primitives

/// What one session may do: decided by the shell from configuration and the client's address before the greeting.
package struct ServerPolicy: Hashable, Sendable {
    /// Our name in the greeting, the reply to EHLO and `Received`; ASCII.
    package var hostname: [UInt8]
    /// In bytes, as SIZE counts them (RFC 1870 §3).
    package var maximumMessageSize: UInt64
    /// Of one message. RFC 5321 §4.5.3.1.8 wants at least 100.
    package var maximumRecipients: Int
    package var maximumMessagesPerSession: Int
    package var offersStartTLS: Bool
    /// Nothing but EHLO, STARTTLS, NOOP and QUIT before TLS (RFC 3207 §4).
    package var requiresTLS: Bool
    /// Whether this client may send mail anywhere (`relayFrom`).
    package var mayRelay: Bool
    /// Completes addresses of clients that may relay; empty for none.
    package var domain: [UInt8] = []
    /// Applies to clients that may relay; the others' malformed mail is always rejected.
    package var malformed = ContentCollector.Malformed.reject
    /// Nil: AUTH is not offered.
    package var authentication: Authentication?
    /// Whether this client is a proxy that may name the one for whom it speaks (XCLIENT).
    package var takesClientOverride = false
    /// Where reports on our own mail come back to: taken from anyone, and nothing else goes there. In lower case; nil for none.
    package var reportDomain: String?
    /// Senders are told what becomes of their mail, as they ask for it (DSN, RFC 3461).
    package var sendsReports = true
    /// Inside TLS clients may ask that mail leaves by verified TLS alone (RFC 8689).
    package var offersRequireTLS = true
    /// How long who may relay can have mail kept before its first try (FUTURERELEASE, RFC 4865); nil when that is not offered.
    package var hold: HoldLimit?
    /// A report has one recipient; of clients that may send for many others more is not taken from the null sender.
    package var maximumNullSenderRecipients: Int
    /// Whether mail is refused from a client that does not wait for our replies where it must (RFC 5321 §4.3.1).
    package var refusesEarlyTalkers: Bool
    /// So many errors of the client since its last message end the session.
    package var maximumErrors: Int
    /// So many commands that do nothing since its last message end the session.
    package var maximumIdleCommands: Int

    package init(
        hostname: String, maximumMessageSize: UInt64, maximumRecipients: Int = 1000,
        maximumMessagesPerSession: Int = .max, offersStartTLS: Bool = false, requiresTLS: Bool = false,
        mayRelay: Bool = false, reportDomain: String? = nil, maximumNullSenderRecipients: Int = .max,
        refusesEarlyTalkers: Bool = false, maximumErrors: Int = 20, maximumIdleCommands: Int = 100
    ) {
        self.hostname = Array(hostname.utf8)
        self.maximumMessageSize = maximumMessageSize
        self.maximumRecipients = maximumRecipients
        self.maximumMessagesPerSession = maximumMessagesPerSession
        self.offersStartTLS = offersStartTLS
        self.requiresTLS = requiresTLS
        self.mayRelay = mayRelay
        self.reportDomain = reportDomain
        self.maximumNullSenderRecipients = maximumNullSenderRecipients
        self.refusesEarlyTalkers = refusesEarlyTalkers
        self.maximumErrors = maximumErrors
        self.maximumIdleCommands = maximumIdleCommands
    }
}

/// What FUTURERELEASE offers.
package struct HoldLimit: Hashable, Sendable {
    /// From the message's acceptance.
    package var seconds: UInt32
    /// The latest release time, as EHLO announces it for the whole session.
    package var latest: WallTime

    package init(_ longest: Duration, now: WallTime) {
        seconds = UInt32(clamping: longest.components.seconds)
        latest = now + longest
    }
}

extension ServerPolicy {
    /// For `CommandLineScanner`.
    package var maximumLineLength: Int {
        authentication == nil ? CommandLineScanner.maximumLength : CommandLineScanner.maximumAuthenticationLength
    }

    /// AUTH on one listener (RFC 4954).
    package struct Authentication: Hashable, Sendable {
        /// No mail is taken without it, from whatever address.
        package var isRequired: Bool
        /// Passwords may then travel in the clear.
        package var isOfferedWithoutTLS: Bool
        /// In the order that EHLO names them.
        package var mechanisms: [String]

        package init(isRequired: Bool, isOfferedWithoutTLS: Bool, mechanisms: [String]) {
            self.isRequired = isRequired
            self.isOfferedWithoutTLS = isOfferedWithoutTLS
            self.mechanisms = mechanisms
        }

        /// Those with `-PLUS` bind to a TLS connection (RFC 5802 §6).
        func mechanisms(isTLS: Bool) -> [String] { isTLS ? mechanisms : mechanisms.filter { !$0.hasSuffix("-PLUS") } }
    }

    /// Whether reports are taken at this address, if anything is.
    package func isForReports(_ address: Address) -> Bool {
        guard let reportDomain else { return false }
        return address.domain.count == reportDomain.utf8.count && address.domainKey == reportDomain
    }

    /// Whether it is a report that comes with this envelope.
    package func isForReports(_ envelope: Envelope) -> Bool {
        envelope.recipients.first.map { isForReports($0) } ?? false
    }
}

/// Who has logged in.
package struct AuthenticatedUser: Hashable, Sendable {
    package var name: String
    /// In bytes; nil: the server's.
    package var maximumMessageSize: UInt64?

    package init(name: String, maximumMessageSize: UInt64? = nil) {
        self.name = name
        self.maximumMessageSize = maximumMessageSize
    }
}

/// What the shell knows of the client's connection.
package struct ClientInfo: Hashable, Sendable {
    /// `192.0.2.1` or `2001:db8::1`, without port and brackets.
    package var address: [UInt8]
    /// Of that address in the DNS, as a proxy said; empty for unknown.
    package var name: [UInt8]
    /// Nil without TLS.
    package var tls: TLSInfo?

    package init(address: String, name: [UInt8] = [], tls: TLSInfo? = nil) {
        self.address = Array(address.utf8)
        self.name = name
        self.tls = tls
    }

    package var isTLS: Bool { tls != nil }
}

/// What a handshake agreed on, in OpenSSL's words: `TLSv1.3`, `TLS_AES_256_GCM_SHA384`.
package struct TLSInfo: Hashable, Sendable {
    package var version: [UInt8]
    package var cipher: [UInt8]
    /// Whether the client's certificate gives it the right to relay.
    package var mayRelay = false

    package init(version: String, cipher: String) {
        self.version = Array(version.utf8)
        self.cipher = Array(cipher.utf8)
    }
}

/// The client's EHLO or HELO.
package struct ClientHello: Hashable, Sendable {
    /// A domain or an address literal, as the client gave it: printable ASCII.
    package var name: [UInt8]
    /// EHLO.
    package var isExtended: Bool
}
