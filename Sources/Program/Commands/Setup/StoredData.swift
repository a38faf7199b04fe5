internal import Accounts
internal import AdminTypes
internal import Alerts
internal import Campaigns
internal import EventAPI
internal import NodeServices
internal import QueueControl

extension AdminClient {
    /// The kinds of data that operators and recipients have stored on the node, such as "suppressions". What the configuration
    /// file defines does not count.
    func storedDataKinds() throws -> [String] {
        var kinds: [String] = []
        func add(_ kind: String, _ count: Int) { if count > 0 { kinds.append(kind) } }
        add("suppressions", try call(Endpoints.suppressions.query(.limit, "1")).suppressions.count)
        add("unsubscribes", try call(Endpoints.unsubscribes.query(.limit, "1")).unsubscribes.count)
        add("rules", try call(Endpoints.rules).rules.count)
        add("quarantined mail", try call(Endpoints.quarantine).items.count)
        add("API keys", try call(Endpoints.keys).keys.count)
        add("users", try call(Endpoints.users).users.filter { $0.source != .file }.count)
        add("domains", try call(Endpoints.domains).domains.flatMap(\.keys).filter { $0.source != .file }.count)
        add("lists", try call(Endpoints.lists).lists.count)
        add("templates", try call(Endpoints.templates).templates.count)
        add("webhooks", try call(Endpoints.webhooks).webhooks.count)
        add("alert channels", try call(Endpoints.alerts).channels.count)
        return kinds
    }
}

extension DataDirectoryFiles {
    /// False only if no node has used the directory, or its node confirms that it has neither mail nor stored data.
    var mayHaveData: Bool {
        guard owner != nil, !isUnused else { return false }
        let client = AdminClient.local(path)
        // A node that cannot tell may have data.
        guard client.isAnswering, let kinds = try? client.storedDataKinds() else { return true }
        return !kinds.isEmpty || client.waitForEmptyQueue() != nil
    }
}
