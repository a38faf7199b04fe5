package import EventLoop

/// Clients' certificates, by what people write down of them (`smtp.relayFromCertificates`).
package struct CertificateList: Hashable, Sendable {
    /// DNS names in lower case, of certificates that an authority vouches for; `*` for all of those.
    package var names: Set<String> = []
    /// SHA-256 of the certificate or of its public key: needs no authority.
    package var digests: Set<[UInt8]> = []

    package var isEmpty: Bool { names.isEmpty && digests.isEmpty }

    package func contains(_ certificate: TLSCertificate, isVerified: Bool) -> Bool {
        if digests.contains(certificate.fingerprint) || digests.contains(certificate.publicKey) { return true }
        return isVerified && (names.contains("*") || certificate.names.contains(where: names.contains))
    }
}
