internal import Glibc

/// Finds the system's certificate authorities. The OpenSSL and libcurl in the `.tar.gz` know only Debian's paths.
package enum SystemAuthorities {
    private static let bundles = [
        "/usr/lib/ssl/cert.pem", "/etc/ssl/certs/ca-certificates.crt",  // Debian, Ubuntu, Arch
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/pki/tls/certs/ca-bundle.crt",  // RHEL, Fedora
        "/etc/ssl/ca-bundle.pem",  // SUSE
        "/etc/ssl/cert.pem",  // Alpine
    ]

    package static let file = ([ProcessEnvironment.value("SSL_CERT_FILE")].compactMap { $0 } + bundles).first {
        access($0, R_OK) == 0
    }

    /// Makes the file OpenSSL's default. Call it before any thread starts, because `setenv` is not thread-safe.
    package static func export() {
        if let file, ProcessEnvironment.value("SSL_CERT_FILE") == nil { setenv("SSL_CERT_FILE", file, 1) }
    }
}
