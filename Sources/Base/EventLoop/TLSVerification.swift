internal import CTLS
internal import Primitives

/// How a client verifies the server's certificate on one connection.
package struct TLSVerification: Hashable, Sendable {
    /// The basis for trusting the certificate.
    package enum Trust: Hashable, Sendable {
        /// Accept any certificate (opportunistic security, RFC 7435).
        case anyCertificate
        /// The certificate must be issued by an authority that the context trusts, and must match the server's name.
        case authorities
        /// The certificate must match a TLSA record (DANE, RFC 7672 §3.1). Names are checked only for DANE-TA(2).
        /// Records that are not `isUsable` are ignored, and the handshake fails if none is usable.
        case tlsaRecords([TLSARecord])
    }

    package var trust: Trust
    /// Further names that the certificate may match instead of the requested server name.
    package var alternativeNames: [String]
    /// Pinned public keys, as SHA-256 digests of SubjectPublicKeyInfo (RFC 7469 §2.4). The server's key must be one of
    /// them, regardless of `trust`. An empty set allows any key.
    package var pinnedPublicKeyDigests: Set<[UInt8]>

    package init(trust: Trust, alternativeNames: [String] = [], pinnedPublicKeyDigests: Set<[UInt8]> = []) {
        self.trust = trust
        self.alternativeNames = alternativeNames
        self.pinnedPublicKeyDigests = pinnedPublicKeyDigests
    }

    /// Encrypts without verifying the certificate.
    package static let none = TLSVerification(trust: .anyCertificate)
    /// Verifies both the certificate chain and the name.
    package static let full = TLSVerification(trust: .authorities)
}

/// One TLSA record's data (RFC 6698 §2.1).
package struct TLSARecord: Hashable, Sendable {
    package var usage: UInt8
    package var selector: UInt8
    package var matchingType: UInt8
    package var data: [UInt8]

    package init(usage: UInt8, selector: UInt8, matchingType: UInt8, data: [UInt8]) {
        self.usage = usage
        self.selector = selector
        self.matchingType = matchingType
        self.data = data
    }

    /// Whether the record applies to SMTP: usage DANE-TA(2) or DANE-EE(3) (RFC 7672 §3.1.3), with a known selector and
    /// digest.
    package var isUsable: Bool {
        guard (2...3).contains(usage), selector <= 1 else { return false }
        return switch matchingType {
        case 0: !data.isEmpty
        case 1: data.count == 32
        case 2: data.count == 64
        default: false
        }
    }
}

extension TLSStream {
    /// Configures the checks that OpenSSL makes during the handshake. `name` is the server's host name or IP address.
    func configureVerification(_ verification: TLSVerification, of name: String?) throws(ConnectionError) {
        switch verification.trust {
        case .anyCertificate: return
        case .authorities:
            guard let name = name ?? verification.alternativeNames.first else {
                throw .tls("no name to verify the certificate against")
            }
            let isAddress = IPAddress(name) != nil
            let set = isAddress ? X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name) : SSL_set1_host(ssl, name)
            guard set == 1 else { throw .tls("\(name) cannot be verified: \(takeTLSErrors())") }
        case .tlsaRecords(let records):
            guard let name, SSL_dane_enable(ssl, name) == 1 else {
                throw .tls("no TLSA base domain to verify the certificate against")
            }
            // With DANE-EE(3), the certificate's names and dates are ignored (RFC 7672 §3.1.1).
            SSL_dane_set_flags(ssl, UInt(DANE_FLAG_NO_DANE_EE_NAMECHECKS))
            var usable = 0
            for record in records where record.isUsable {
                if SSL_dane_tlsa_add(
                    ssl, record.usage, record.selector, record.matchingType, record.data, record.data.count) == 1
                {
                    usable += 1
                }
            }
            guard usable > 0 else { throw .tls("no usable TLSA record: \(takeTLSErrors())") }
        }
        for name in verification.alternativeNames {
            guard SSL_add1_host(ssl, name) == 1 else { throw .tls("\(name) cannot be verified: \(takeTLSErrors())") }
        }
        SSL_set_verify(ssl, SSL_VERIFY_PEER, nil)
    }
}
