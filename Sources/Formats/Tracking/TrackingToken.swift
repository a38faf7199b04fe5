package import Primitives
internal import SMTP

/// Everything that a node needs to answer a tracking link. The link carries it in encrypted form.
package struct TrackingToken: Hashable, Sendable {
    /// The raw value is the first segment of the link's path.
    package enum Kind: String, Sendable {
        case open = "o"
        case click = "c"
        case unsubscribe = "u"
    }

    package var kind: Kind
    package var message: MessageID
    package var user: String
    package var recipient: String
    /// The target of a click, or the list to unsubscribe from.
    package var linkOrListName: String
    /// The sender name shown on the unsubscribe page. Empty in open and click links, and in links from earlier versions.
    package var senderDisplayName = ""

    package init(_ kind: Kind, message: MessageID, user: String, recipient: String, linkOrListName: String) {
        (self.kind, self.message, self.user, self.recipient, self.linkOrListName) = (
            kind, message, user, recipient, linkOrListName
        )
    }

    /// The token before encryption. Links in delivered mail depend on this layout, so new fields can only be appended.
    fileprivate var encoded: [UInt8] {
        var writer = ByteWriter(reserving: 256)
        writer.write(message.ulid)
        for text in [kind.rawValue, user, recipient, linkOrListName] { writer.writeString(text) }
        if !senderDisplayName.isEmpty { writer.writeString(senderDisplayName) }
        return writer.bytes
    }

    fileprivate init(_ bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        message = MessageID(try reader.readULID())
        guard let kind = Kind(rawValue: try reader.readText()) else { throw MalformedBytes("unknown kind of link") }
        self.kind = kind
        (user, recipient, linkOrListName) = try (reader.readText(), reader.readText(), reader.readText())
        if !reader.isAtEnd { senderDisplayName = try reader.readText() }
    }
}

/// The cluster's keys for tracking links. New links use the newest; older keys still decrypt old links.
///
/// A link's path is `/KIND/` and then, in base64url, the key's id and the token encrypted with AES-SIV (RFC 5297), which
/// authenticates it and needs no nonce.
package struct TrackingKeys: Sendable {
    /// The size of a key in bytes: its id, followed by the 32-byte AES-SIV key.
    package static let keySize = idSize + LinkCipher.keySize
    private static let idSize = 4

    private let keys: [(id: [UInt8], cipher: LinkCipher)]

    /// - Parameter keys: Oldest first.
    package init(_ keys: [[UInt8]] = []) {
        self.keys = keys.filter { $0.count == Self.keySize }.map {
            (Array($0.prefix(Self.idSize)), LinkCipher(key: Array($0.dropFirst(Self.idSize))))
        }
    }

    package var isEmpty: Bool { keys.isEmpty }

    /// The link's path, encrypted with the newest key. The caller ensures that there is a key.
    package func path(for token: TrackingToken) -> String {
        guard let key = keys.last, let sealed = key.cipher.encrypt(token.encoded) else {
            preconditionFailure("there is no key, or OpenSSL lacks AES-SIV")
        }
        return "/\(token.kind.rawValue)/" + Base64.encodeForURL(key.id + sealed)
    }

    private static func parts(of path: String) -> (kind: String, bytes: [UInt8])? {
        // Use only the last two segments, because a load balancer may leave a prefix in the path.
        let segments = Array(path.split(bytes: "/").suffix(2))
        // Ignore anything from `&` on: templates written for a provider whose links have a query may append `&utm_source=…`.
        guard segments.count == 2, let bytes = Base64.decode(fromURL: String(segments[1].prefix { $0 != "&" })),
            bytes.count > Self.idSize + LinkCipher.tagSize
        else { return nil }
        return (segments[0], bytes)
    }

    /// Whether this is a link of a key that is not among these.
    package func lacksKey(for path: String) -> Bool {
        guard let (_, bytes) = Self.parts(of: path) else { return false }
        return !keys.contains { bytes.starts(with: $0.id) }
    }

    /// Nil for a forged or damaged link.
    package func token(at path: String) -> TrackingToken? {
        guard let (kind, bytes) = Self.parts(of: path) else { return nil }
        for key in keys where bytes.starts(with: key.id) {
            // A token that decrypts but cannot be parsed must come from a newer version, and is treated as invalid.
            guard let plain = key.cipher.decrypt(bytes.dropFirst(Self.idSize)),
                let token = try? TrackingToken(plain)
            else { continue }
            return token.kind.rawValue == kind ? token : nil
        }
        return nil
    }
}
