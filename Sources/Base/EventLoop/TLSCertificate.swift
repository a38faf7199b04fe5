internal import CTLS
internal import Glibc
package import Primitives

/// The properties of an X.509 certificate that Baton uses.
package struct TLSCertificate: Hashable, Sendable {
    /// The certificate's DNS names in lower case, including wildcards such as `*.example.net`. If it has none, its
    /// common name.
    package let dnsNames: [String]
    /// The end of the validity period (RFC 5280 §4.1.2.5).
    package let expiry: WallTime?
    private let validFrom: WallTime?
    /// SHA-256 of the whole certificate, as `openssl x509 -fingerprint -sha256` prints it.
    package let fingerprint: [UInt8]
    /// SHA-256 of its public key (SubjectPublicKeyInfo, RFC 7469 §2.4).
    package let publicKeyDigest: [UInt8]

    /// The limit on the total size of `dnsNames`, in bytes. Names that do not fit are omitted.
    private static let maximumNamesBytes = 16 << 10

    /// Reads the first certificate of a PEM file; nil if there is no readable one.
    package init?(file: String) {
        guard let input = BIO_new_file(file, "r") else {
            ERR_clear_error()
            return nil
        }
        defer { BIO_free(input) }
        guard let certificate = PEM_read_bio_X509(input, nil, { _, _, _, _ in -1 }, nil) else {
            ERR_clear_error()
            return nil
        }
        defer { X509_free(certificate) }
        self.init(certificate)
    }

    init(_ certificate: OpaquePointer) {
        let text = withUnsafeTemporaryAllocation(of: CChar.self, capacity: TLSCertificate.maximumNamesBytes) { room in
            let count = baton_certificate_names(certificate, room.baseAddress, Int32(room.count))
            return String(
                decoding: UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(room)[..<Int(count)]), as: UTF8.self)
        }
        dnsNames = text.split(separator: "\n").map { $0.lowercased() }
        func time(_ field: UnsafePointer<ASN1_TIME>?) -> WallTime? {
            var time = tm()
            return ASN1_TIME_to_tm(field, &time) == 1 ? WallTime(milliseconds: Int64(timegm(&time)) * 1000) : nil
        }
        (validFrom, expiry) = (time(X509_get0_notBefore(certificate)), time(X509_get0_notAfter(certificate)))
        var digest = [UInt8](repeating: 0, count: 32)
        X509_digest(certificate, EVP_sha256(), &digest, nil)
        fingerprint = digest
        publicKeyDigest = baton_public_key_digest(certificate, &digest) == 1 ? digest : []
    }

    package var lifetime: Duration { (expiry ?? .epoch) - (validFrom ?? .epoch) }

    /// How long before the expiry to warn. ACME clients renew earlier than this, when a third of the lifetime is left.
    package var expiryWarningPeriod: Duration { min(.days(14), lifetime / 5) }

    package func isValid(at now: WallTime) -> Bool { validFrom ?? now <= now && now <= expiry ?? now }

    package enum ExpiryUrgency: String, Sendable { case ok, warning, critical }

    package func expiryUrgency(at now: WallTime) -> ExpiryUrgency {
        let left = (expiry ?? now) - now
        return left < min(.days(3), expiryWarningPeriod / 4) ? .critical : left < expiryWarningPeriod ? .warning : .ok
    }

    /// Parses a SHA-256 digest: hexadecimal with or without colons, or base64 with or without curl's `sha256//` prefix.
    /// Returns nil for anything else.
    package static func parseDigest(_ text: String) -> [UInt8]? {
        let plain = text.hasPrefix("sha256//") ? text.dropFirst(8) : text[...]
        let digits = plain.utf8.filter { $0 != 0x3a }
        if digits.count == 64 {
            let values = digits.compactMap { digit in Character(Unicode.Scalar(digit)).hexDigitValue }
            guard values.count == 64 else { return nil }
            return stride(from: 0, to: 64, by: 2).map { UInt8(values[$0] << 4 | values[$0 + 1]) }
        }
        // In base64, 32 bytes take 43 characters and one `=`.
        guard plain.utf8.count == 44, plain.last == "=" else { return nil }
        var bytes = [UInt8](repeating: 0, count: 33)
        let count = EVP_DecodeBlock(&bytes, Array(plain.utf8), 44)
        ERR_clear_error()
        return count == 33 ? Array(bytes.dropLast()) : nil
    }
}
