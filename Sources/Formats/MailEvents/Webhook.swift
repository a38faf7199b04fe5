package import Primitives
internal import SMTP

/// An HTTP endpoint that receives events. It is stored as the cluster record `webhook/NAME`.
package struct Webhook: Codable, Hashable, Sendable {
    package enum Format: String, Codable, Sendable, CaseIterable {
        case standard, sendgrid, mailgun, postmark, resend, ses

        package var hasBatches: Bool { self == .standard || self == .sendgrid }
        package var echoedHeaders: EchoedHeaderScope {
            switch self {
            case .ses: .all
            case .resend: .some
            case .postmark: .metadata
            case .standard, .sendgrid, .mailgun: .none
            }
        }
    }

    package static let maximumCount = 100
    package static let maximumBatch = 1000
    package static let defaultConcurrency = 64
    package static let maximumConcurrency = 256

    package var name: String
    /// Identifies the webhook's backlog, which a new webhook with the same name must not inherit.
    package var id: String
    /// The endpoint's URL, which may contain a user name and password.
    package var url = Sensitive("")
    package var format = Format.standard
    /// The users and API keys whose events the webhook receives; empty for all.
    package var users: [String] = []
    package var events = MailEvent.Kind.published
    /// The most events in one request.
    package var batch = 1
    /// The most requests in flight; nil for `defaultConcurrency`.
    package var concurrency: Int?
    package var allowsPrivate = false
    /// The signing secret; for SendGrid's format, the private key. Empty in formats without a signature.
    package var secret = Sensitive("")
    /// After a rotation, requests are also signed with the previous secret until the given time, in milliseconds.
    package var previousSecret: Sensitive<String>?
    package var previousSecretUntil: Int64?
    package var by: String
    /// The creation time, in Unix milliseconds. The webhook receives no earlier events, unless they are replayed.
    package var created: Int64

    package init(name: String, id: String, by: String, at time: WallTime) {
        (self.name, self.id, self.by, created) = (name, id, by, time.milliseconds)
    }

    package func covers(user: String) -> Bool { users.isEmpty || users.contains(user) }

    package func shouldReceive(_ event: MailEvent) -> Bool {
        guard covers(user: event.message.user), events.contains(event.kind), !event.message.flags.contains(.test) else {
            return false
        }
        return switch format {
        case .standard, .sendgrid, .ses: true
        case .mailgun: event.kind != .resubscribed
        // Postmark's format reports a deferral as a `Bounce`, which applications count against the recipient, so omit deferrals.
        case .postmark: ![.accepted, .deferred, .suppressed].contains(event.kind)
        case .resend: event.kind != .unsubscribed && event.kind != .resubscribed
        }
    }

    // MARK: The secret

    /// - Parameter random: 32 random bytes.
    package func newSecret(_ random: [UInt8]) -> Sensitive<String> { Sensitive(secretText(random)) }

    private func secretText(_ random: [UInt8]) -> String {
        switch format {
        case .standard, .resend: "whsec_" + String(decoding: Base64.encode(random), as: UTF8.self)
        case .mailgun: hexadecimal(random)
        case .sendgrid: EllipticKey.generate()?.privateKeyBase64 ?? ""
        case .postmark, .ses: ""
        }
    }

    /// Why an application's existing secret cannot be used; nil if it can.
    package func problem(ofSecret secret: String) -> String? {
        switch format {
        case .standard, .resend:
            (24...64).contains(Webhook.hmacKey(secret).count) ? nil : "expected whsec_ and 24 to 64 bytes in base64"
        case .mailgun: (16...200).contains(secret.utf8.count) ? nil : "expected a signing key of 16 to 200 bytes"
        case .sendgrid: "SendGrid does not reveal its private key; give the application Baton's public key instead"
        case .postmark, .ses: "this format has no signature; put a user name and password into the URL"
        }
    }

    /// The key with which the receiver verifies requests; empty in formats without a signature.
    package var verificationKey: String {
        format == .sendgrid ? EllipticKey(secret.revealed)?.publicKeyBase64 ?? "" : secret.revealed
    }

    static func hmacKey(_ secret: String) -> [UInt8] {
        secret.removing(prefix: "whsec_").flatMap { Base64.decode(Array($0.utf8)) } ?? []
    }
}

extension IPAddress {
    /// Whether the address is globally reachable, by IANA's registries of special-purpose addresses (RFC 6890).
    package var isPublic: Bool {
        switch self {
        case .v4(let address):
            let reserved: [(network: UInt32, length: UInt32)] = [
                (0x0000_0000, 8), (0x0a00_0000, 8), (0x6440_0000, 10), (0x7f00_0000, 8), (0xa9fe_0000, 16),
                (0xac10_0000, 12), (0xc000_0000, 24), (0xc000_0200, 24), (0xc058_6300, 24), (0xc0a8_0000, 16),
                (0xc612_0000, 15), (0xc633_6400, 24), (0xcb00_7100, 24), (0xe000_0000, 3),
            ]
            return !reserved.contains { (address ^ $0.network) >> (32 - $0.length) == 0 }
        case .v6(let high, let low, _):
            // IPv4-mapped and NAT64 addresses lead to the IPv4 address in their last bits (RFC 4291, RFC 6052).
            if (high == 0 && low >> 32 == 0xffff) || (high == 0x0064_ff9b << 32 && low >> 32 == 0) {
                return IPAddress.v4(UInt32(truncatingIfNeeded: low)).isPublic
            }
            let reserved: [(network: UInt64, length: UInt64)] = [
                (0x2001_0000, 23), (0x2001_0db8, 32), (0x2002_0000, 16), (0x3fff_0000, 20),
            ]
            return high >> 61 == 1 && !reserved.contains { (high ^ ($0.network << 32)) >> (64 - $0.length) == 0 }
        }
    }
}
