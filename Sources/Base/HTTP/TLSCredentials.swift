internal import CMicroHTTPD

/// A certificate and its key, parsed by GnuTLS. Each connection retains the credentials that it started with, so a reload can
/// replace the server's certificate without closing connections.
// Sendable: GnuTLS only reads the credentials after they are loaded.
final class TLSCredentials: @unchecked Sendable {
    private let pointer: UnsafeMutableRawPointer

    init(_ certificate: HTTPServer.Certificate) throws(HTTPServerError) {
        var reason: UnsafePointer<CChar>?
        guard let pointer = baton_http_credentials_load(certificate.chain, certificate.key, &reason) else {
            let text = reason.map { String(cString: $0) } ?? "unknown error"
            throw HTTPServerError(text: "its certificate and private key cannot be used: \(text)")
        }
        self.pointer = pointer
    }

    deinit { baton_http_credentials_free(pointer) }

    /// Call it before the handshake, and keep this object until the connection is closed.
    func use(on connection: OpaquePointer) { baton_http_credentials_use(connection, pointer) }
}
