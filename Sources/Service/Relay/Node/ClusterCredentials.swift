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
package final class ClusterCredentials {
    private static let refreshInterval = Duration.milliseconds(250)
    /// After this time a change is in effect on every reachable node.
    package static let propagationDelay = refreshInterval * 2
    /// How long a starting node refuses all authentication while it waits for its peers' records.
    private static let catchUpTimeout = Duration.seconds(10)

    private unowned let host: NodeHost
    private let pipeline: Pipeline
    private let worker = WorkThread("credentials")
    private var configuration: Configuration
    private var decodedCredentials = DecodedCredentials()
    /// Until the records have caught up or this deadline passes, the SMTP listeners stay closed and the API responds with 503.
    private var catchUpDeadline: Instant?
    private(set) var managedDKIMKeys: [ManagedDKIMKey] = []

    var isCatchingUp: Bool { catchUpDeadline != nil }

    /// Blocks while it parses the keys, so create it before the node connects to its peers.
    init(_ host: NodeHost, _ pipeline: Pipeline, _ configuration: Configuration) {
        (self.host, self.pipeline, self.configuration) = (host, pipeline, configuration)
        if host.peers != nil { catchUpDeadline = Clock.instant() + ClusterCredentials.catchUpTimeout }
        host.sendingKeys.isCatchingUp = isCatchingUp
        decodedCredentials.update(changedRecords())
        apply(Set(DecodedCredentials.recordKinds))
    }

    deinit { worker.stopWithoutWaiting() }

    func start() {
        let host = host
        host.loop.spawnLocal {
            while await host.sleepWhileRunning(
                self.isCatchingUp ? .milliseconds(20) : ClusterCredentials.refreshInterval)
            {
                await self.refresh()
            }
        }
    }

    func reload(_ configuration: Configuration) {
        self.configuration = configuration
        apply(Set(DecodedCredentials.recordKinds))
    }

    private func refresh() async {
        let hasCaughtUp = isCatchingUp && (host.withNode { $0.hasCaughtUpWithRecords } || isReadyWithoutPeers)
        let changed = changedRecords()
        if !changed.isEmpty {
            decodedCredentials = await worker.run { [decodedCredentials] in
                var decoded = decodedCredentials
                decoded.update(changed)
                return decoded
            }
            apply(Set(changed.keys))
        }
        guard let deadline = catchUpDeadline else { return }
        // Start the timeout only once a peer is reachable, unless this node can accept mail without peers.
        if !host.peerNames.isEmpty, host.livePeers.isEmpty, host.admissionRefusal() != nil {
            catchUpDeadline = Clock.instant() + ClusterCredentials.catchUpTimeout
        } else if hasCaughtUp || Clock.instant() >= deadline {
            (catchUpDeadline, host.sendingKeys.isCatchingUp) = (nil, false)
        }
    }

    private var isReadyWithoutPeers: Bool { host.admissionRefusal() == nil && host.peerNames.isEmpty }

    private func changedRecords() -> [String: DecodedCredentials.Snapshot] {
        var changed: [String: DecodedCredentials.Snapshot] = [:]
        for kind in DecodedCredentials.recordKinds {
            let changes = host.withNode { $0.recordChangeCount(ofKind: kind) }
            guard changes != decodedCredentials.changeCounts[kind] else { continue }
            changed[kind] = (changes, host.withNode { $0.records(prefix: kind + "/", at: Clock.now()) })
        }
        return changed
    }

    /// A stored user or key overrides a configured one of the same name.
    private func apply(_ kinds: Set<String>) {
        if kinds.contains(SendingKey.kind) { host.sendingKeys.replace(with: decodedCredentials.keys.values.map(\.key)) }
        if !kinds.isDisjoint(with: [StoredUser.kind, SendingKey.kind]) {
            let (users, keys) = (decodedCredentials.users.values, decodedCredentials.keys.values)
            host.smtpServer?.replaceUsers(
                with: configuration.smtp.users, stored: users.flatMap(\.logins), keys: keys.flatMap(\.logins))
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
