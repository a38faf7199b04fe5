import Primitives

extension Configuration {
    mutating func readTrackingURL(_ section: ConfigurationSection) {
        let example = "a URL such as \"https://t.example.com\""
        guard let url = section.string("url", example)?.trimmingScalars(where: { $0 == "/" }) else { return }
        // Allow only safe characters, because the URL is inserted into HTML attributes and header fields without escaping.
        guard let rest = url.removing(prefix: "https://") ?? url.removing(prefix: "http://"),
            (1...200).contains(rest.utf8.count),
            rest.unicodeScalars.allSatisfy({
                $0.isASCII && ($0.properties.isAlphabetic || "0123456789-._~:/[]".unicodeScalars.contains($0))
            })
        else {
            return section.addError(
                "url", "expected \(example), of up to 200 characters and without a query, got \"\(url)\"")
        }
        tracking.url = url
        if url.hasPrefix("http://"), IPAddress(client: rest.split(bytes: "/").first ?? "")?.isLoopback != true {
            section.addWarning("url", "one-click unsubscribe needs HTTPS (RFC 8058): use an https:// URL")
        }
    }
}
