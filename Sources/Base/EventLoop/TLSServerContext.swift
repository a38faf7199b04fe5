internal import CTLS
internal import Primitives

/// A server's certificates, selected by the name that the client requests (SNI, RFC 6066 §3). To reload them, create a
/// new context; open connections keep the old one.
package final class TLSServerContext: Sendable {
    /// The loaded certificates, in the order of their files.
    package let certificates: [LoadedCertificate]
    private let profile: TLSServerProfile
    private let contexts: [TLSContext]
    /// For each DNS name, the index of the first certificate that has it.
    private let certificateIndexByName: [String: Int]

    /// `files` must not be empty. Its first certificate is the default, for clients that request an unknown name or
    /// none.
    package convenience init(_ files: [CertificateFiles], profile: TLSServerProfile = .strict)
        throws(TLSConfigurationError)
    {
        self.init(try files.map { files throws(TLSConfigurationError) in try Self.load(files, profile) }, profile)
    }

    private init(_ pairs: [(LoadedCertificate, TLSContext)], _ profile: TLSServerProfile) {
        precondition(!pairs.isEmpty, "a server needs a certificate")
        (certificates, contexts, self.profile) = (pairs.map(\.0), pairs.map(\.1), profile)
        let names = pairs.indices.flatMap { index in pairs[index].0.certificate.dnsNames.map { ($0, index) } }
        certificateIndexByName = Dictionary(names, uniquingKeysWith: min)
    }

    private static func load(_ files: CertificateFiles, _ profile: TLSServerProfile) throws(TLSConfigurationError) -> (
        LoadedCertificate, TLSContext
    ) {
        let context = try TLSContext(TLS_server_method())
        let certificate = try context.loadCertificate(files)
        guard profile.apply(to: context) else {
            throw TLSConfigurationError(description: "OpenSSL: \(takeTLSErrors())")
        }
        SSL_CTX_set_num_tickets(context.pointer, 1)
        baton_on_server_name(context.pointer, chooseCertificate)
        return (certificate, context)
    }

    /// Returns a copy in which only these files are reloaded, so that one broken certificate cannot block the renewal of others.
    package func reloadingCertificate(_ files: CertificateFiles) throws -> TLSServerContext {
        let pairs = try zip(certificates, contexts).map { $0.files == files ? try Self.load(files, profile) : ($0, $1) }
        return TLSServerContext(pairs, profile)
    }

    var defaultContext: TLSContext { contexts[0] }

    /// The context whose certificate has this name, or a wildcard that covers its first label (RFC 6125 §6.4.3).
    func context(for name: String) -> TLSContext? {
        let name = name.lowercased()
        if let index = certificateIndexByName[name] { return contexts[index] }
        guard let dot = name.firstIndex(of: "."), let index = certificateIndexByName["*" + name[dot...]] else {
            return nil
        }
        return contexts[index]
    }
}

/// OpenSSL's SNI callback, which switches to the certificate for the requested name.
private func chooseCertificate(
    _ ssl: OpaquePointer?, _ alert: UnsafeMutablePointer<Int32>?, _ unused: UnsafeMutableRawPointer?
) -> Int32 {
    guard let ssl, let name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name), let stream = TLSStream.of(ssl),
        let context = stream.serverContext?.context(for: String(cString: name))
    else { return SSL_TLSEXT_ERR_OK }
    SSL_set_SSL_CTX(ssl, context.pointer)
    // Switching the context also replaced the authorities for client certificates, so set them again.
    return stream.clientCertificatePolicy?.setTrustedAuthorities(on: ssl) ?? true
        ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL
}

/// A server's policy for client certificates, and the authorities that it trusts for them.
// Sendable: never changed after `init`, and OpenSSL counts its references atomically.
package final class ClientCertificatePolicy: @unchecked Sendable {
    package enum Requirement: Hashable, Sendable {
        /// A client may present a certificate. An untrusted one is accepted, but counts as unverified.
        case optional
        /// The handshake fails without a certificate from a trusted authority.
        case required
    }

    private let requirement: Requirement
    private let authorities: OpaquePointer?
    /// The authorities' names, which are sent so that a client can choose its certificate.
    private let authorityNames: OpaquePointer?
    /// The session ID context, which prevents resuming a session under a different client certificate policy.
    private let sessionIDContext: [UInt8]

    /// `authorityFile` is a PEM file. Without it no certificate is trusted, and clients can be identified only by
    /// fingerprint.
    package init(_ demand: Requirement, authorityFile: String?) throws(TLSConfigurationError) {
        precondition(demand == .optional || authorityFile != nil, "nobody vouches for the certificate that is required")
        self.requirement = demand
        guard let authorityFile else {
            (authorities, authorityNames, sessionIDContext) = (nil, nil, Array("any certificate".utf8))
            return
        }
        ERR_clear_error()
        let store = X509_STORE_new()
        guard X509_STORE_load_file(store, authorityFile) == 1, let names = SSL_load_client_CA_file(authorityFile) else {
            X509_STORE_free(store)
            throw TLSConfigurationError(description: "\(authorityFile): no usable certificates (\(takeTLSErrors()))")
        }
        authorities = store
        self.authorityNames = names
        sessionIDContext = Primitives.SHA256.hash(Array("\(demand) \(authorityFile)".utf8))
    }

    deinit {
        X509_STORE_free(authorities)
        baton_free_names(authorityNames)
    }

    /// Sets the trusted authorities on a connection. Returns false if OpenSSL runs out of memory.
    func setTrustedAuthorities(on ssl: OpaquePointer) -> Bool {
        authorities.map { baton_set_authorities(ssl, $0) == 1 } ?? true
    }

    func apply(to ssl: OpaquePointer) throws(ConnectionError) {
        guard setTrustedAuthorities(on: ssl),
            SSL_set_session_id_context(ssl, sessionIDContext, UInt32(sessionIDContext.count)) == 1
        else {
            throw .tls(takeTLSErrors())
        }
        if let authorityNames { SSL_set_client_CA_list(ssl, SSL_dup_CA_list(authorityNames)) }
        switch requirement {
        case .required: SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
        case .optional: SSL_set_verify(ssl, SSL_VERIFY_PEER, { _, _ in 1 })
        }
    }
}
