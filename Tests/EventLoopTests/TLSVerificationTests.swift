import Foundation
import Primitives
import TestSupport
import Testing

@testable import EventLoop

/// Tests a client's verification of the server's certificate, with a new connection for each case.
@Suite(.timeLimited)
struct TLSVerificationTests {
    /// The error of a handshake for `mail.example`; nil if the certificate was accepted.
    private func handshake(
        _ certificates: Certificates, name: String? = "mail.example", authority: String? = nil,
        _ verification: TLSVerification
    ) async throws -> String? {
        let outcome = Box<String?>(nil)
        let (context, client) = (
            try certificates.server(), try TLSClientContext(authorityFile: authority ?? certificates.authority)
        )
        try await onLoop { loop in
            let pair = try await Pair(on: loop)
            let server = pair.server
            let serving = loop.spawnLocal { try? await server.startTLS(server: context, deadline: soon()) }
            do throws(ConnectionError) {
                try await pair.client.startTLS(client: client, serverName: name, verify: verification, deadline: soon())
                #expect(pair.client.tls?.verified == (verification != .none))
            } catch {
                outcome.set(error.description)
            }
            await serving.value
            pair.close()
        }
        return outcome.value
    }

    @Test("a certificate for one of several names will do", .needs("openssl"))
    func names() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        #expect(
            try await handshake(
                certificates, name: "mx.example",
                TLSVerification(trust: .authorities, alternativeNames: ["mail.example"])) == nil)
        #expect(
            try await handshake(
                certificates, name: "mx.example",
                TLSVerification(trust: .authorities, alternativeNames: ["mail2.example"]))
                == "TLS failed: the server's certificate is not trusted (hostname mismatch)")
    }

    @Test("a pinned public key is asked for beside the chain, and without one", .needs("openssl"))
    func pins() async throws {
        let certificates = try Certificates()
        defer { certificates.remove() }
        let key = try certificates.digest(of: ["pkey", "-in", "key.pem", "-pubout"])
        let other = [UInt8](repeating: 7, count: 32)
        for trust in [TLSVerification.Trust.anyCertificate, .authorities] {
            #expect(
                try await handshake(certificates, TLSVerification(trust: trust, pinnedPublicKeyDigests: [other, key]))
                    == nil)
            #expect(
                try await handshake(certificates, TLSVerification(trust: trust, pinnedPublicKeyDigests: [other]))
                    == "TLS failed: the server's public key matches none of the pinned keys; its hash is \(hexadecimal(key))"
            )
        }
        #expect(
            try await handshake(
                certificates, name: "other.example", TLSVerification(trust: .authorities, pinnedPublicKeyDigests: [key])
            )
                == "TLS failed: the server's certificate is not trusted (hostname mismatch)")
    }

    @Test("TLSA records: DANE-EE(3) asks for no name, DANE-TA(2) does (RFC 7672 §3.1)", .needs("openssl"))
    func records() async throws {
        let (certificates, others) = (try Certificates(), try Certificates())
        defer {
            certificates.remove()
            others.remove()
        }
        let key = try certificates.digest(of: ["pkey", "-in", "key.pem", "-pubout"])
        let whole = try certificates.digest(of: ["x509", "-in", "cert.pem"])
        let wrong = TLSARecord(usage: 3, selector: 1, matchingType: 1, data: [UInt8](repeating: 7, count: 32))
        func outcome(_ records: [TLSARecord], name: String = "mail.example") async throws -> String? {
            // DANE must work without the system's certificate authorities.
            try await handshake(
                certificates, name: name, authority: others.authority, TLSVerification(trust: .tlsaRecords(records)))
        }
        let byKey = TLSARecord(usage: 3, selector: 1, matchingType: 1, data: key)
        #expect(try await outcome([byKey]) == nil)
        #expect(try await outcome([wrong, byKey], name: "other.example") == nil)
        #expect(try await outcome([TLSARecord(usage: 3, selector: 0, matchingType: 1, data: whole)]) == nil)
        #expect(try await outcome([wrong])?.contains("not trusted") == true)
        // Neither usage PKIX-EE(1) nor a digest of the wrong length is usable for SMTP.
        let unusable = [
            TLSARecord(usage: 1, selector: 1, matchingType: 1, data: key),
            TLSARecord(usage: 3, selector: 1, matchingType: 1, data: Array(key.dropLast())),
            TLSARecord(usage: 3, selector: 1, matchingType: 9, data: key),
        ]
        #expect(unusable.allSatisfy { !$0.isUsable })
        #expect(try await outcome(unusable)?.contains("no usable TLSA record") == true)
    }
}
