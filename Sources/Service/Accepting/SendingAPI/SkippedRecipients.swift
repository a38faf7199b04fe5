internal import MailAPI
internal import Primitives

extension MailSender.Outcome {
    /// Limits the size of the address list, because proxies reject a response whose header exceeds 4 KiB.
    private static let maximumAddressListBytes = 2000

    /// Response headers that list the suppressed recipients, because most providers' response formats have no field for them.
    var suppressedRecipientHeaders: [(name: String, value: String)] {
        let all = results.flatMap { (try? $0.get().suppressed) ?? [] }
        guard !all.isEmpty else { return [] }
        var named = ""
        for address in all where named.utf8.count < Self.maximumAddressListBytes {
            named += (named.isEmpty ? "" : ", ") + address.percentEncoded.replacing(bytes: "%40", with: "@")
        }
        return [("X-Baton-Suppressed", named), ("X-Baton-Suppressed-Count", String(all.count))]
    }
}
