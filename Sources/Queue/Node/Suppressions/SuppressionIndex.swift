internal import Primitives
internal import SMTP

/// What a node knows about the suppressions in the store without reading the disk.
struct SuppressionIndex: Sendable {
    private var isLoading = false
    private var isStoreBehindPeers = false
    private var filter = KeyFilter()
    /// The opt-outs that were stored while this process ran. Only these can be newer than a job.
    private var recentOptOuts = KeyFilter()
    /// Changes whenever `recentOptOuts` does.
    private(set) var optOutGeneration: UInt32 = 0
    /// Tries that wait for a lookup.
    private var triesAwaitingLookup: [Ticket: (message: MessageKey, forced: [Int])] = [:]

    var mayHaveEntries: Bool { isLoading || isStoreBehindPeers || !filter.isEmpty }

    func mayContain(_ key: String) -> Bool {
        isLoading || isStoreBehindPeers || filter.mayContain(KeyFilter.Hash(key))
    }

    mutating func beginLoading() { isLoading = true }
    mutating func endLoading() { isLoading = false }
    mutating func setBehind(_ isBehind: Bool) { self.isStoreBehindPeers = isBehind }
    mutating func insert(_ hash: KeyFilter.Hash) { filter.insert(hash) }

    mutating func recordOptOuts(_ hashes: [KeyFilter.Hash]) {
        for hash in hashes { recentOptOuts.insert(hash) }
        optOutGeneration &+= 1
    }

    func isRecentOptOut(_ position: Int, of message: borrowing Message) -> Bool {
        (storedKeys(of: position, message) + unsubscriptionKeys(of: position, message))
            .contains { recentOptOuts.mayContain(KeyFilter.Hash($0)) }
    }

    mutating func suspendTry(of key: MessageKey, forced: [Int], until ticket: Ticket) {
        assert(triesAwaitingLookup[ticket] == nil)
        triesAwaitingLookup[ticket] = (key, forced)
    }

    mutating func resumeTry(_ ticket: Ticket) -> (message: MessageKey, forced: [Int])? {
        triesAwaitingLookup.removeValue(forKey: ticket)
    }

    // MARK: Keys to look up

    func keys(forTryOf message: borrowing Message, checksList: Bool) -> [String] {
        var keys: [String] = []
        // Look up all unfinished recipients, because more may be due by the time the result arrives.
        for position in message.recipients.indices where !message.recipients[position].isFinished {
            keys += (checksList ? storedKeys(of: position, message) : []) + unsubscriptionKeys(of: position, message)
        }
        return keys
    }

    private func storedKeys(of position: Int, _ message: borrowing Message) -> [String] {
        let keys = storedKeys(of: message.recipients[position].address)
        return message.options.recipient(position).originalAddress.map { keys + storedKeys(of: $0) } ?? keys
    }

    func storedKeys(of address: Address) -> [String] {
        (Suppression.keys(address.description) + Suppression.keys("@" + address.domainKey))
            .filter { mayContain($0) }
    }

    /// The keys to look up before list mail goes to this recipient; nearly always none.
    func unsubscriptionKeys(of position: Int, _ message: borrowing Message) -> [String] {
        guard let list = message.mailingList, mayHaveEntries else { return [] }
        // Unsubscribe links name the recipient as it was submitted, which an alias may have replaced.
        let original = message.options.recipient(position).originalAddress
        let addresses = [message.recipients[position].address, original].compactMap { $0?.description }
        return unsubscriptionKeys(of: addresses, list: list, user: message.userName)
    }

    func unsubscriptionKeys(of addresses: [String], list: String, user: String) -> [String] {
        [list, MailingList.wildcardName]
            .flatMap { list in
                addresses.flatMap { address in
                    let entry = Unsubscription(user: user, list: list, address: address)
                    return entry.legacyEntry(spelled: address).map { [entry, $0] } ?? [entry]
                }
            }
            .filter {
                mayContain(Unsubscription.prefix + $0.key)
                    || mayContain(Unsubscription.prefix + $0.listKey)
            }
            .map { Unsubscription.prefix + $0.key }
    }
}
