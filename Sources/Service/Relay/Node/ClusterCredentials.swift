internal import Cluster
internal import Configuration
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import SMTPServer
internal import Submission

/// Applies the API keys, SMTP users and DKIM keys from the cluster records and from the configuration. Confined to the loop.
final class ClusterCredentials {
    private unowned let host: NodeHost
    private let pipeline: Pipeline
    private let worker = WorkThread("credentials")
    private var configuration: Configuration
    private var decodedCredentials = DecodedCredentials()
    /// The callers that wait for the refresh in progress; nil if there is none.
    private var waiters: [CheckedContinuation<Void, Never>]?
    private(set) var managedDKIMKeys: [ManagedDKIMKey] = []

    /// Blocks while it parses the keys, so create it before the node connects to its peers.
    init(_ host: NodeHost, _ pipeline: Pipeline, _ configuration: Configuration) {
        (self.host, self.pipeline, self.configuration) = (host, pipeline, configuration)
        decodedCredentials.update(changedRecords())
        apply(Set(DecodedCredentials.recordKinds))
    }

    deinit { worker.stopWithoutWaiting() }

    func reload(_ configuration: Configuration) {
        self.configuration = configuration
        apply(Set(DecodedCredentials.recordKinds))
    }

    /// Whether this node's records are all in effect.
    private var isUpToDate: Bool { changedKinds.isEmpty }

    /// Returns once the records that this node has now are in effect.
    func refresh() async {
        while waiters != nil {
            // The refresh may end before the closure runs.
            await withCheckedContinuation { if waiters?.append($0) == nil { $0.resume() } }
        }
        let changed = changedRecords()
        guard !changed.isEmpty else { return }
        waiters = []
        decodedCredentials = await worker.run { [decodedCredentials] in
            var decoded = decodedCredentials
            decoded.update(changed)
            return decoded
        }
        apply(Set(changed.keys))
        for waiter in waiters.take() ?? [] { waiter.resume() }
    }

    func refreshSoon() {
        guard !isUpToDate else { return }
        let host = host
        host.loop.spawnLocal { if !host.isStopped { await self.refresh() } }
    }

    private var changedKinds: [String] {
        DecodedCredentials.recordKinds.filter { kind in
            host.withNode { $0.recordChangeCount(ofKind: kind) } != decodedCredentials.changeCounts[kind]
        }
    }

    private func changedRecords() -> [String: DecodedCredentials.Snapshot] {
        changedKinds.reduce(into: [:]) { changed, kind in
            changed[kind] = host.withNode {
                ($0.recordChangeCount(ofKind: kind), $0.records(prefix: kind + "/", at: Clock.now()))
            }
        }
    }

    /// A stored user or key overrides a configured one of the same name.
    private func apply(_ kinds: Set<String>) {
        if kinds.contains(SendingKey.kind) { host.sendingKeys.replace(with: decodedCredentials.keys.values.map(\.key)) }
        if !kinds.isDisjoint(with: [StoredUser.kind, SendingKey.kind]) {
            let (users, keys) = (decodedCredentials.users.values, decodedCredentials.keys.values)
            host.smtpServer?.replaceUsers(
                with: configuration.smtp.users, stored: users.flatMap(\.logins), keys: keys.flatMap(\.logins),
                keysWithoutSMTP: keys.map(\.key).filter { $0.terms?.smtp != true })
            pipeline.applyTrackingOverrides(
                of: users.map { $0.user as any Credential } + keys.map { $0.key as any Credential })
        }
        guard !kinds.isDisjoint(with: [StoredDomainKey.kind, StoredDomainKey.Activation.kind]) else { return }
        managedDKIMKeys = ManagedDKIMKey.assigningStates(
            decodedCredentials.domainKeys.values, by: decodedCredentials.activations.values)
        let replacedFields = configuration.fieldsReplacedByUpstreams
        let signing = managedDKIMKeys.filter { $0.state == .signing }.map { managed in
            var key = managed.key
            key.unsignedFields = replacedFields
            return key
        }
        let names = Set(signing.map(\.recordName))
        let keys = DomainKeys(configuration.domainKeys.all.filter { !names.contains($0.recordName) } + signing)
        pipeline.signer.keys = keys
        host.withNode { $0.sign(with: keys) }
    }
}

private struct DecodedCredentials: Sendable {
    typealias Snapshot = (changes: UInt64, records: [ClusterRecord])

    /// Decodes each version of a record once.
    struct Cache<Value: Sendable>: Sendable {
        private var entries: [String: (version: RecordVersion, value: Value?)] = [:]

        var values: [Value] { entries.values.compactMap(\.value) }

        mutating func update(_ snapshot: Snapshot?, decode: (ClusterRecord) -> Value?) {
            guard let snapshot else { return }
            let known = exchange(&entries, with: [:])
            for record in snapshot.records {
                entries[record.key] =
                    known[record.key].flatMap { $0.version == record.version ? $0 : nil }
                    ?? (record.version, decode(record))
            }
        }
    }

    static let recordKinds = [SendingKey.kind, StoredUser.kind, StoredDomainKey.kind, StoredDomainKey.Activation.kind]

    private(set) var changeCounts: [String: UInt64] = [:]
    private(set) var keys = Cache<(key: SendingKey, logins: [Login])>()
    private(set) var users = Cache<(user: StoredUser, logins: [Login])>()
    private(set) var domainKeys = Cache<ManagedDKIMKey>()
    private(set) var activations = Cache<StoredDomainKey.Activation>()

    mutating func update(_ snapshots: [String: Snapshot]) {
        keys.update(snapshots[SendingKey.kind]) { SendingKey($0).map { ($0, Login.all(of: $0)) } }
        users.update(snapshots[StoredUser.kind]) { StoredUser($0).map { ($0, Login.all(of: $0)) } }
        domainKeys.update(snapshots[StoredDomainKey.kind]) { StoredDomainKey($0).flatMap(ManagedDKIMKey.init) }
        activations.update(snapshots[StoredDomainKey.Activation.kind]) { StoredDomainKey.Activation($0) }
        changeCounts.merge(snapshots.mapValues(\.changes)) { _, new in new }
    }
}
