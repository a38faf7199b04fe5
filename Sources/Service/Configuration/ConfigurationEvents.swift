import Primitives

extension Configuration {
    mutating func readEvents(_ file: ConfigurationSection) {
        guard let section = file.section("events", keys: ["retention", "maximumSize"]) else { return }
        // The minimum is four days, because webhooks are retried for three.
        events.retention = section.duration("retention", in: .days(4)...Duration.days(397)) ?? events.retention
        events.maximumSize =
            section.size("maximumSize", in: .mebibytes(1)...ByteCount.gibibytes(1 << 20)) ?? events.maximumSize
    }

    mutating func readTracking(_ file: ConfigurationSection, _ directory: String) {
        let keys = [
            "listen", "url", "certificateFile", "privateKeyFile", "opens", "clicks", "revoked", "storeAddresses",
        ]
        guard let section = file.section("tracking", keys: keys) else { return }
        tracking.listen = section.hostPort("listen")
        tracking.certificateFile = section.string("certificateFile").map { resolve($0, directory) }
        tracking.privateKeyFile = section.string("privateKeyFile").map { resolve($0, directory) }
        section.checkCertificatePair()
        func names(_ key: String) -> Set<String> {
            Set(section.strings(key, "the name of an API key or a user")?.map(\.text) ?? [])
        }
        (tracking.opens, tracking.clicks, tracking.revoked) = (names("opens"), names("clicks"), names("revoked"))
        tracking.storeAddresses = section.boolean("storeAddresses") ?? false
        let example = "a URL such as \"https://t.example.com\""
        if section.value("listen") == nil {
            section.error("listen", "missing: expected an address such as \"0.0.0.0:8026\"")
        }
        if section.value("url") == nil {
            section.error("url", "missing: expected \(example), which leads to tracking.listen")
        }
        guard let url = section.string("url", example)?.trimmingScalars(where: { $0 == "/" }) else { return }
        // Allow only safe characters, because the URL is inserted into HTML attributes and header fields without escaping.
        guard let rest = url.removing(prefix: "https://") ?? url.removing(prefix: "http://"),
            (1...200).contains(rest.utf8.count),
            rest.unicodeScalars.allSatisfy({
                $0.isASCII && ($0.properties.isAlphabetic || "0123456789-._~:/[]".unicodeScalars.contains($0))
            })
        else {
            return section.error(
                "url", "expected \(example), of up to 200 characters and without a query, got \"\(url)\"")
        }
        tracking.url = url
        if url.hasPrefix("http://"), IPAddress(client: rest.split(bytes: "/").first ?? "")?.isLoopback != true {
            section.warning("url", "one-click unsubscribe needs HTTPS (RFC 8058): use an https:// URL")
        }
    }
}
