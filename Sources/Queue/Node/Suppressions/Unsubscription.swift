internal import Cluster
internal import Primitives
package import SMTP

/// A recipient who has left one list of one user. Mail without a list is affected only by the list `*`, and only if it has `List-Unsubscribe`.
package struct Unsubscription: Hashable, Sendable {
    /// Distinguishes the keys of unsubscriptions from those of suppressions in lookups.
    package static let prefix = "unsubscribe/"
    package static let refusal = Reply(550, 5, 7, 1, "The recipient has unsubscribed from this list")

    package var user: String
    package var list: String
    /// In canonical form.
    package var address: String

    package init(user: String, list: String, address: String) {
        (self.user, self.list) = (user, list)
        self.address = canonicalAddress(address)
    }

    /// The entry that releases up to 0.3.0 stored for a spelling with invisible characters; nil for any other spelling.
    package func legacyEntry(spelled spelling: String) -> Unsubscription? {
        guard spelling.withoutInvisibles != spelling else { return nil }
        var former = self
        former.address = legacyCanonicalForm(of: spelling)
        return former == self ? nil : former
    }

    /// The key in the store. None of its parts can contain a tab.
    package var key: String { listKey + address }

    /// The prefix of all keys of this list. For an erased address, the Bloom filter holds this prefix instead of the full key.
    package var listKey: String { "\(user)\t\(list)\t" }

    package init?(key: String) {
        let parts = key.split(bytes: "\t", maxSplits: 2, omittingEmptySubsequences: false)
        guard parts.count == 3 else { return nil }
        (user, list, address) = (parts[0], parts[1], parts[2])
    }
}

extension SuppressionLookupResult {
    package var values: [[UInt8]] { records.values.map(\.value) }
}

extension Node {
    package mutating func unsubscriptionKeys(
        of addresses: [String], list: String, user: String
    ) -> [String] {
        suppressions.index.unsubscriptionKeys(of: addresses, list: list, user: user)
    }

}
