package import Primitives
package import Store

/// The response to a request with an idempotency key. A retry within a day gets the same response.
package struct StoredResponse: Codable, Hashable, Sendable {
    package static let collection = "responses"
    static let lifetime = Duration.hours(24)

    /// A hash of the idempotency key and the application's name.
    package var name: String
    /// A hash of the request's content.
    package var digest: String
    package var answer: String
    /// Milliseconds since 1970.
    package var at: Int64

    package init(name: String, digest: String, answer: String, at: WallTime) {
        (self.name, self.digest, self.answer, self.at) = (name, digest, answer, at.milliseconds)
    }

    package init?(_ entry: StoreEntry) {
        guard let expiry = entry.expiry,
            let (digest, answer) = String(decoding: entry.value, as: UTF8.self).split(atFirst: "\n")
        else { return nil }
        self.init(
            name: entry.key, digest: digest, answer: answer, at: expiry + (Duration.zero - StoredResponse.lifetime))
    }

    /// The response as a store entry; nil if it exceeds the store's size limits.
    package var storeEntry: StoreEntry? {
        let time = WallTime(milliseconds: at)
        let entry = StoreEntry(
            collection: StoredResponse.collection, key: name, value: Array("\(digest)\n\(answer)".utf8),
            expiry: time + StoredResponse.lifetime, writtenAt: time)
        return entry.validationError == nil ? entry : nil
    }
}
