internal import CTLS
internal import Primitives

/// The certificates that a server shows, chosen by the name that a client asks for (SNI, RFC 6066 §3). Reload by making a new
/// one: connections keep theirs.
package final class TLSServerContext: Sendable {
    /// Certificates as they were read, in the order of their files.
    package let certificates: [(files: CertificateFiles, certificate: TLSCertificate)]
    private let contexts: [TLSContext]
    /// The first certificate of each name.
    private let byName: [String: Int]

    /// The first certificate, which there must be, is shown to whoever asks for a name that none has, or for no name.
    package init(_ files: [CertificateFiles], profile: TLSServerProfile = .strict) throws(TLSConfigurationError) {
        var certificates: [(CertificateFiles, TLSCertificate)] = []
        var contexts: [TLSContext] = []
        var byName: [String: Int] = [:]
        for files in files {
            let context = try TLSContext(TLS_server_method())
            let certificate = try context.use(files)
            guard profile.apply(to: context) else {
                throw TLSConfigurationError(description: "OpenSSL: \(takeTLSErrors())")
            }
            SSL_CTX_set_num_tickets(context.pointer, 1)
            baton_on_server_name(context.pointer, chooseCertificate)
            for name in certificate.names where byName[name] == nil { byName[name] = contexts.count }
            certificates.append((files, certificate))
            contexts.append(context)
        }
        precondition(!contexts.isEmpty, "a server needs a certificate")
        self.certificates = certificates
        self.contexts = contexts
        self.byName = byName
    }

    package convenience init(certificateFile: String, keyFile: String) throws(TLSConfigurationError) {
        try self.init([CertificateFiles(certificate: certificateFile, key: keyFile)])
    }

    var first: TLSContext { contexts[0] }

    /// The one with a certificate for this name, or with a wildcard for the whole of its first label (RFC 6125 §6.4.3).
    func context(for name: String) -> TLSContext? {
        let name = name.lowercased()
        if let index = byName[name] { return contexts[index] }
        guard let dot = name.firstIndex(of: "."), let index = byName["*" + name[dot...]] else { return nil }
        return contexts[index]
    }
}

/// OpenSSL's question, once it knows the name that the client asks for.
private func chooseCertificate(
    _ ssl: OpaquePointer?, _ alert: UnsafeMutablePointer<Int32>?, _ unused: UnsafeMutableRawPointer?
) -> Int32 {
    guard let ssl, let name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name), let stream = TLSStream.of(ssl),
        let context = stream.server?.context(for: String(cString: name))
    else { return SSL_TLSEXT_ERR_OK }
    SSL_set_SSL_CTX(ssl, context.pointer)
    // Whom to believe stands beside the certificate, and went with the old one.
    return stream.clients?.trust(on: ssl) ?? true ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL
}

/// What a server asks of its clients' certificates, and whom it believes.
// Sendable: never changed after `init`, and OpenSSL counts its references atomically.
package final class TLSClientCheck: @unchecked Sendable {
    package enum Demand: Hashable, Sendable {
        /// A client may show a certificate; one that nobody vouches for proves nothing, and does no harm.
        case optional
        /// No session without a certificate that an authority vouches for.
        case required
    }

    private let demand: Demand
    private let authorities: OpaquePointer?
    /// Their names, which tell a client which of its certificates to show.
    private let names: OpaquePointer?
    /// A session is not resumed where other certificates are asked for.
    private let identity: [UInt8]

    /// `authorityFile` is PEM; without it no certificate is vouched for, and their fingerprints alone tell clients apart.
    package init(_ demand: Demand, authorityFile: String?) throws(TLSConfigurationError) {
        precondition(demand == .optional || authorityFile != nil, "nobody vouches for the certificate that is required")
        self.demand = demand
        guard let authorityFile else {
            (authorities, names, identity) = (nil, nil, Array("any certificate".utf8))
            return
        }
        ERR_clear_error()
        let store = X509_STORE_new()
        guard X509_STORE_load_file(store, authorityFile) == 1, let names = SSL_load_client_CA_file(authorityFile) else {
            X509_STORE_free(store)
            throw TLSConfigurationError(description: "\(authorityFile): no usable certificates (\(takeTLSErrors()))")
        }
        authorities = store
        self.names = names
        identity = Primitives.SHA256.hash(Array("\(demand) \(authorityFile)".utf8))
    }

    deinit {
        X509_STORE_free(authorities)
        baton_free_names(names)
    }

    /// Names those who vouch for clients; false when there is no memory for it.
    func trust(on ssl: OpaquePointer) -> Bool { authorities.map { baton_set_authorities(ssl, $0) == 1 } ?? true }

    func apply(to ssl: OpaquePointer) throws(ConnectionError) {
        guard trust(on: ssl), SSL_set_session_id_context(ssl, identity, UInt32(identity.count)) == 1 else {
            throw .tls(takeTLSErrors())
        }
        if let names { SSL_set_client_CA_list(ssl, SSL_dup_CA_list(names)) }
        switch demand {
        case .required: SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
        case .optional: SSL_set_verify(ssl, SSL_VERIFY_PEER, { _, _ in 1 })
        }
    }
}
