package import EventLoop

/// The client certificates that may relay, identified by name or fingerprint (`smtp.relayFromCertificates`).
package struct CertificateAllowlist: Hashable, Sendable {
    /// Lower-case DNS names, which match only certificates that a trusted CA signed. `*` matches all such certificates.
    package var names: Set<String> = []
    /// SHA-256 digests of certificates or of their public keys. These match without a CA.
    package var digests: Set<[UInt8]> = []

    package var isEmpty: Bool { names.isEmpty && digests.isEmpty }

    package func contains(_ certificate: TLSCertificate, isVerified: Bool) -> Bool {
        if digests.contains(certificate.fingerprint) || digests.contains(certificate.publicKeyDigest) { return true }
        return isVerified && (names.contains("*") || certificate.dnsNames.contains(where: names.contains))
    }
}
