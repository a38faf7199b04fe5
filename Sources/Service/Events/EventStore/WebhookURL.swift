internal import HTTP
package import MailEvents
package import Primitives

/// The rules for the URLs of webhooks and alert channels.
extension Webhook {
    package var displayedURL: String { WebURL.masked(url.revealed) }

    /// Why the URL cannot be used; nil if it can. Host names are checked when they are resolved.
    ///
    /// - Parameter stored: The URL until now, which stays valid even if it is ambiguous.
    package func urlProblem(replacing stored: Sensitive<String>?) -> String? {
        let escapes = "in a password, write / as %2F, ? as %3F, # as %23 and @ as %40"
        guard url.revealed.utf8.count <= 1000, let parsed = WebURL(url.revealed) else {
            return "expected a URL such as https://app.example.com/events, of up to 1000 ASCII characters"
                + (url.revealed.contains(bytes: "@") ? "; \(escapes)" : "")
        }
        if parsed.isAmbiguous, url != stored {
            return "its host is unclear: \(escapes); after the host, write @ as %40"
        }
        guard !allowsPrivate else { return nil }
        guard parsed.isHTTPS else { return "plain HTTP needs --allow-private; otherwise use https://" }
        let isPrivate = parsed.address.map { !$0.isPublic } ?? (parsed.host == "localhost")
        return isPrivate ? "\(parsed.host) is not a public address; to permit it, add --allow-private" : nil
    }
}
