internal import Primitives

/// The TXT record in which a domain publishes a key (RFC 6376 §3.6.1).
package struct KeyRecord: Hashable, Sendable {
    /// The result of comparing this record with what is published in the DNS.
    package enum PublicationStatus: Hashable, Sendable {
        case published
        /// The key is published with the testing flag `t=y`, so receivers treat the mail as unsigned.
        case testing
        case missing
        case revoked
        /// Describes the problem, continuing a sentence that starts with the record's name.
        case wrong(String)
    }

    /// The record's value, such as `v=DKIM1; k=rsa; p=…`, not split into TXT strings.
    package let text: String

    package init(text: String) { self.text = text }

    package init(_ key: SigningKey) {
        text = "v=DKIM1; k=\(key.kind.rawValue); p=\(String(decoding: Base64.encode(key.publicKey), as: UTF8.self))"
    }

    /// - Parameter records: The TXT records that the DNS returned for the key's record name.
    package func publicationStatus(among records: [[UInt8]]) -> PublicationStatus {
        guard let record = records.first else { return .missing }
        guard records.count == 1 else { return .wrong("has \(records.count) TXT records instead of one") }
        let (published, ours) = (TagList(String(decoding: record, as: UTF8.self)), TagList(text))
        if published["p"] == "" { return .revoked }
        if published["p"] != ours["p"] || published["k"] ?? "rsa" != ours["k"] {
            return .wrong("publishes a key that does not match the signing key")
        }
        if let hashes = published["h"], !hashes.split(bytes: ":").contains("sha256") {
            return .wrong("allows only h=\(hashes), but Baton signs with SHA-256")
        }
        return published["t"]?.split(bytes: ":").contains("y") == true ? .testing : .published
    }
}
