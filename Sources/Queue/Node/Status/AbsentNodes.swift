/// Decides whether nodes that do not respond may have all copies of a journal, so that no other node knows of it.
package struct AbsentNodes {
    package static let gossipKey = Members.partnersGossipKey

    /// The nodes with which each last said that it shares a journal; nil if that is unknown.
    private let partners: [String: [String]?]
    private let present: Set<String>
    private let copies: Int

    package init(partners: [String: [String]?], present: Set<String>, copies: Int) {
        (self.partners, self.present, self.copies) = (partners, present, copies)
    }

    package static func partners(in gossip: String?) -> [String]? {
        gossip?.split(separator: " ").map(String.init)
    }

    /// Two nodes that hold the same mail have named each other. If one left first and its copies were rebuilt, the other stopped.
    package func mayHideMail(on name: String) -> Bool {
        let named = partners[name] ?? nil
        guard Set(partners.keys).union(named ?? []).subtracting(present).count >= copies else { return false }
        guard copies > 1, let named else { return true }
        let sharing = named.filter { !present.contains($0) && (partners[$0] ?? nil)?.contains(name) != false }
        // A forgotten node can no longer say that it stopped sharing, so it counts only with enough others for a journal.
        return sharing.contains(where: partners.keys.contains) || sharing.count >= copies - 1
    }
}
