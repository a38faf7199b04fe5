internal import AdminTypes
package import Configuration
internal import FoundationEssentials
internal import NodeServices
internal import Platform
internal import Primitives
package import Relay

/// A configuration's text with the content of the files that it names, by their paths in the text.
struct ConfigurationSnapshot: Codable, Sendable {
    var text = Data()
    var files: [String: Data] = [:]
}

/// Identifies a run of `config apply`. Applying the same configuration again gives the same digest and a higher number.
struct ConfigurationRevision: Codable, Sendable {
    var number: UInt32 = 0
    var digest = ""
}

/// The request that the coordinating node sends to every node, first as a dry run and then to make the change.
struct ConfigurationRolloutStep: Codable, Sendable {
    enum Action: String, Codable { case apply, rollback, reload }

    let action: Action
    let origin: String
    var revision = ConfigurationRevision()
    var isCheck = true
}

/// Reloads and rewrites this node's configuration, one request at a time.
package actor ConfigurationFiles {
    /// Puts a configuration into effect, or only checks that this is possible.
    package typealias Activation = @Sendable (Configuration, _ isCheck: Bool) async throws -> ReloadOutcome

    /// The content of `FILE.rollback`: the configuration that the last `config apply` replaced.
    private struct RollbackRecord: Codable {
        private enum CodingKeys: String, CodingKey {
            case revision, written
            case previous = "former"
        }

        let revision: ConfigurationRevision
        let written: Data
        var previous: ConfigurationSnapshot
    }

    private let path: String
    private let handle: RelayHandle
    private var activate: Activation = { _, _ in throw ReloadRefusal(text: "the node is starting, try again") }
    /// The configuration that was last loaded. If the operator edits the files in place, a rollback has only this copy.
    private var loadedSnapshot: ConfigurationSnapshot
    private var lastSerializedTask: Task<Void, Never>?
    /// The configuration that this node is rolling out, by digest. The other nodes fetch it from here.
    private(set) var offeredSnapshotsByDigest: [String: ConfigurationSnapshot] = [:]

    package init(path: String, _ handle: RelayHandle) {
        (self.path, self.handle, loadedSnapshot) = (path, handle, Self.snapshot(at: path))
    }

    package func start(activate: @escaping Activation) { self.activate = activate }

    nonisolated var nodeName: String { handle.startupConfiguration.node.name }

    /// Reloads the configuration file. If the file is invalid, the old configuration stays in effect unchanged.
    package func reload() async -> Result<ReloadOutcome, ReloadRefusal> { await runSerially { await self.load() } }

    func perform(_ step: ConfigurationRolloutStep, _ new: ConfigurationSnapshot?) async -> ConfigurationAnswer.Node {
        await runSerially { await self.applyStep(step, new) }
    }

    /// Makes a configuration available to peers, and returns its digest. Files that the request lacks are read locally.
    func offerToPeers(_ request: ConfigurationSnapshot) throws -> String {
        var new = request
        new.files.merge(try ConfigurationText(Array(new.text)).readFiles(beside: path)) { given, _ in given }
        let parts = [new.text] + new.files.sorted { $0.key < $1.key }.map(\.value)
        let digest = hexadecimal(SHA256.hash(parts.flatMap { SHA256.hash(Array($0)) }))
        guard offeredSnapshotsByDigest.isEmpty else { throw Self.concurrentChangeError }
        offeredSnapshotsByDigest[digest] = new
        return digest
    }

    func withdrawOffer() { offeredSnapshotsByDigest = [:] }

    /// How long another node may take for a step. Reading a large table of aliases takes seconds.
    var stepTimeout: Duration {
        let snapshots =
            [loadedSnapshot, Self.snapshot(at: path), rollbackRecord?.previous ?? .init()]
            + offeredSnapshotsByDigest.values
        let bytes = snapshots.map { $0.files.values.reduce($0.text.count) { $0 + $1.count } }.max() ?? 0
        return .seconds(12 + 4 * (bytes >> 20))
    }

    var revision: ConfigurationRevision { rollbackRecord?.revision ?? .init() }

    /// The content of the rollback file. A damaged file counts as missing, so that it cannot block further changes.
    private var rollbackRecord: RollbackRecord? {
        (try? readFile(path + ".rollback")).flatMap { try? JSONDecoder().decode(RollbackRecord.self, from: Data($0)) }
    }

    private static let concurrentChangeError = ServiceError(
        "another config apply ran at the same time; try again", .conflict)

    private func runSerially<Value: Sendable>(_ work: @escaping @Sendable () async -> Value) async -> Value {
        let turn = Task { [lastSerializedTask] in
            await lastSerializedTask?.value
            return await work()
        }
        lastSerializedTask = Task { _ = await turn.value }
        return await turn.value
    }

    private static func snapshot(at path: String) -> ConfigurationSnapshot {
        guard let text = ConfigurationText.content(of: path) else { return .init() }
        let files = try? ConfigurationText(Array(text)).readFiles(beside: path)
        return .init(text: text, files: files ?? [:])
    }

    private func load() async -> Result<ReloadOutcome, ReloadRefusal> {
        do {
            let snapshot = Self.snapshot(at: path)
            let outcome = try await activate(try Self.requireValid(Configuration.load(path: path)), false)
            loadedSnapshot = snapshot
            return .success(outcome)
        } catch {
            handle.recordFailedReload("\(error)")
            return .failure(ReloadRefusal(text: "\(error)"))
        }
    }

    private static func requireValid(_ reading: Configuration.LoadResult) throws -> Configuration {
        if let configuration = reading.configuration { return configuration }
        throw ReloadRefusal(text: reading.errors.map(\.description).joined(separator: "; "))
    }

    private func applyStep(_ step: ConfigurationRolloutStep, _ new: ConfigurationSnapshot?) async
        -> ConfigurationAnswer.Node
    {
        var (answer, staged) = (ConfigurationAnswer.Node(nodeName, .valid), StagedFiles(nodeName: nodeName))
        defer { staged.discard() }
        do {
            if step.action != .reload { try stage(step, new, &staged, &answer) }
            let drafts = Dictionary(staged.files.map { ($0.path, $0.draft) }) { $1 }
            let reading = Configuration.$draftFilesByPath.withValue(drafts) { Configuration.load(path: path) }
            answer.warnings += reading.warnings.map(\.description)
            let configuration = try Self.requireValid(reading)
            guard new == nil || configuration.cluster.name == handle.startupConfiguration.cluster.name else {
                throw ServiceError(
                    "cluster.name: the node's data belongs to \(handle.startupConfiguration.cluster.name); keep that name"
                )
            }
            if step.isCheck {
                answer.restart = try await activate(configuration, true).keysNeedingRestart
                return answer
            }
            try staged.commit()
            let outcome = try await load().get()
            (answer.changed, answer.restart) = (outcome.changedKeys, outcome.keysNeedingRestart)
            answer.state = outcome.changedKeys.isEmpty && answer.difference.isEmpty ? .unchanged : .changed
        } catch {
            let remedy = (error as? FileError).map {
                $0.isDiskFull
                    ? "; free some space"
                    : "; let the node write to that directory, or change the files yourself and run: baton reload --all"
            }
            answer.state = step.isCheck ? .invalid : .missed
            answer.error = "\(error)".replacing(bytes: ".\(nodeName).staged", with: "") + (remedy ?? "")
        }
        return answer
    }

    /// Stages the rollback file first and the configuration last, so that a node that crashes midway can still start and roll back.
    private func stage(
        _ step: ConfigurationRolloutStep, _ new: ConfigurationSnapshot?, _ staged: inout StagedFiles,
        _ answer: inout ConfigurationAnswer.Node
    ) throws {
        let undo = rollbackRecord.flatMap { $0.revision.digest == step.revision.digest ? $0 : nil }
        guard let source = new ?? undo?.previous else { return }
        if new != nil, revision.number >= step.revision.number { throw Self.concurrentChangeError }
        guard path != Configuration.environmentPlaceholderPath else {
            throw ServiceError("this node has no configuration file; change its BATON_ variables and restart it")
        }
        if let problem = unreadableReason(path) { throw ServiceError(problem) }
        let disk = Self.snapshot(at: path)
        let given = try ConfigurationText(Array(source.text))
        // A rollback keeps local settings that were edited since the change.
        let isExact = new == nil && disk.text == undo?.written
        let merged = isExact ? given : try ConfigurationText(Array(disk.text)).adoptingSharedSettings(of: given)
        let text = Data(merged.bytes)
        answer.difference = try ConfigurationText(Array(loadedSnapshot.text)).difference(to: merged)
        if new != nil, [nodeName, nil].contains(given.nodeName) {
            answer.warnings = merged.difference(to: given).compactMap { $0.removing(prefix: "+ ") }
                .map { "\($0) was not applied, because it is a local setting" }
        }
        // When an interrupted run is retried, keep the rollback copies of the files that it already replaced.
        var former = ConfigurationSnapshot(text: loadedSnapshot.text, files: undo?.previous.files ?? [:])
        var writes: [(path: String, content: Data)] = []
        for file in Set(merged.referencedFiles).sorted(by: { $0.path < $1.path }) {
            guard let content = source.files[file.path], let target = file.resolvedPath(beside: path) else { continue }
            let existing = ConfigurationText.content(of: target)
            if file.isNodeLocal, existing != nil { continue }
            if existing != content { writes.append((target, content)) }
            let old =
                existing == content && new != nil && step.origin == nodeName
                ? loadedSnapshot.files[file.path] ?? existing : existing
            guard old != content else { continue }
            former.files[file.path] = old
            answer.difference.append(old == nil ? "+ file \(file.path)" : "~ file \(file.path)")
        }
        if new != nil, text != loadedSnapshot.text || !answer.difference.isEmpty {
            let record = RollbackRecord(revision: step.revision, written: text, previous: former)
            writes.insert((path + ".rollback", try JSONEncoder().encode(record)), at: 0)
        }
        if text != disk.text { writes.append((path, text)) }
        for write in writes { try staged.add(Array(write.content), for: write.path) }
    }
}
