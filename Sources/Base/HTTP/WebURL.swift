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
        guard text.hasPrefix(bytes: "https://") || text.hasPrefix(bytes: "http://"),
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
        // An `@` in a query is ordinary, and so is one in the path after a real host, as in the URLs of Microsoft Teams.
        let mayBeUserName = port != nil && !host.contains(where: ".[".contains) && self.host != "localhost"
        isAmbiguous =
            part(CURLUPART_FRAGMENT)?.contains(bytes: "@") == true
            || part(CURLUPART_PATH)?.contains(bytes: "@") == true && (hasCredentials || mayBeUserName)
            || part(CURLUPART_QUERY)?.contains(bytes: "@") == true && part(CURLUPART_PATH) == "/"
                && (hasCredentials || mayBeUserName)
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
