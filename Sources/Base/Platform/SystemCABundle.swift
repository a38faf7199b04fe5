internal import Glibc

/// Finds the system's CA bundle. The OpenSSL and libcurl bundled in Baton's `.tar.gz` release know only Debian's paths.
package enum SystemCABundle {
    private static let candidatePaths = [
        "/usr/lib/ssl/cert.pem", "/etc/ssl/certs/ca-certificates.crt",  // Debian, Ubuntu, Arch
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/pki/tls/certs/ca-bundle.crt",  // RHEL, Fedora
        "/etc/ssl/ca-bundle.pem",  // SUSE
        "/etc/ssl/cert.pem",  // Alpine
    ]

    package static let file = ([ProcessEnvironment.value("SSL_CERT_FILE")].compactMap { $0 } + candidatePaths).first {
        access($0, R_OK) == 0
    }

    /// Makes `file` OpenSSL's default CA bundle. Call this before any thread starts, because `setenv` is not thread-safe.
    package static func exportToEnvironment() {
        if let file, ProcessEnvironment.value("SSL_CERT_FILE") == nil { setenv("SSL_CERT_FILE", file, 1) }
    }
}
