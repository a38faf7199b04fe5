internal import CCurl
package import Primitives

/// An HTTP or HTTPS URL as libcurl reads it, so that checks and requests agree on its host. It keeps only the parts that are no
/// secret: credentials, path and query may all be one.
package struct WebURL: Sendable, CustomStringConvertible {
    package let isHTTPS: Bool
    /// In lower case; an IPv6 address has brackets.
    package let host: String
    package let hasCredentials: Bool
    /// Whether a password may contain an unescaped `/`, `?` or `#`. Its beginning is then read as the host or the port.
    package let isAmbiguous: Bool
    private let port: String?
    private let hasPath: Bool

    package init?(_ text: String) {
        guard let rest = text.removing(prefix: "https://") ?? text.removing(prefix: "http://"),
            text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }), let url = curl_url()
        else { return nil }
        defer { curl_url_cleanup(url) }
        func part(_ name: CURLUPart) -> String? {
            // libcurl allocates the string.
            var value: UnsafeMutablePointer<CChar>?
            defer { curl_free(value) }
            return curl_url_get(url, name, &value, 0) == CURLUE_OK ? value.map { String(cString: $0) } : nil
        }
        guard curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK, let host = part(CURLUPART_HOST) else {
            return nil
        }
        (self.host, port, isHTTPS) = (host.lowercased(), part(CURLUPART_PORT), text.hasPrefix(bytes: "https://"))
        hasCredentials = part(CURLUPART_USER) != nil || part(CURLUPART_PASSWORD) != nil
        let tail = [CURLUPART_PATH, CURLUPART_QUERY, CURLUPART_FRAGMENT].compactMap(part).joined()
        hasPath = tail != "/"
        // A plain host before an `@` in the path is ordinary, as in the URLs of Microsoft Teams.
        let hasColon = rest.utf8.prefix { $0 != UInt8(ascii: "@") }.prefix { !"/?#".utf8.contains($0) }.contains(0x3a)
        isAmbiguous =
            tail.contains(bytes: "@")
            && (hasCredentials || hasColon && !host.hasPrefix(bytes: "[") || part(CURLUPART_FRAGMENT) != nil)
    }

    /// Nil if the host is a name.
    package var address: IPAddress? { IPAddress(host.trimmingScalars { $0 == "[" || $0 == "]" }) }

    package var description: String {
        (isHTTPS ? "https://" : "http://")
            + (isAmbiguous
                ? "***"
                : (hasCredentials ? "***@" : "") + host + (port.map { ":\($0)" } ?? "") + (hasPath ? "/***" : ""))
    }

    /// Any text that was given as a URL, as it may be shown.
    package static func masked(_ text: String) -> String { WebURL(text)?.description ?? "***" }
}
