internal import AdminTypes
package import Configuration
internal import EventLoop
internal import FoundationEssentials
internal import Glibc
internal import Node
package import NodeServices
internal import Platform
internal import Primitives
package import Relay

/// Reloads and rewrites this node's configuration, one request at a time.
package actor ConfigurationFiles {
    /// Puts a configuration into effect, or only checks that this is possible.
    package typealias Activation = @Sendable (Configuration, _ isCheck: Bool) async throws -> ReloadOutcome

    private let path: String
    private let handle: RelayHandle
    private var activate: Activation = { _, _ in throw ReloadRefusal(text: "the node is starting, try again") }
    private var isStarted = false
    /// The configuration that was last loaded. If the operator edits the files in place, a rollback has only this copy.
    private var loadedSnapshot: ConfigurationSnapshot
    private var lastSerializedTask: Task<Void, Never>?
    /// The configuration that this node is rolling out, by digest. The other nodes fetch it from here.
    private(set) var offeredSnapshotsByDigest: [String: ConfigurationSnapshot] = [:]
    private var revision: AppliedRevision
    private var watch: SavedFileWatch

    package init(path: String, _ handle: RelayHandle) {
        (self.path, self.handle, loadedSnapshot) = (path, handle, ConfigurationSnapshot(at: path))
        revision = AppliedRevision(handle)
        watch = SavedFileWatch(path: path, loadedSnapshot)
    }

    package func start(activate: @escaping Activation) async {
        (self.activate, isStarted) = (activate, true)
        await revision.publish()
    }

    /// Reports a saved file that would not start, and follows the peers' revision. Returns when its task is cancelled.
    package func monitor(_ services: NodeServices) async {
        while (try? await Task.sleep(for: .seconds(5))) != nil {
            let peers = await services.otherNodes()
            await runSerially { await self.monitorOnce(peers) }
        }
    }

    private func monitorOnce(_ peers: [Membership.Member]) async {
        if watch.isCheckDue(at: Clock.instant()) { await checkSavedFile() }
        if let number = revision.ofPeerWithSameSettings(among: peers) { await advanceRevision(to: number) }
    }

    private func advanceRevision(to number: UInt32) async {
        revision.advance(to: number)
        await revision.publish()
    }

    private func checkSavedFile() async {
        var fault: String?
        do {
            let configuration = try Self.requireValid(Configuration.load(path: path))
            try await handle.checkStart(withSaved: configuration)
            _ = try await activate(configuration, true)
        } catch {
            fault = "\(error)"
        }
        recordSavedFile(fault: fault)
    }

    private func recordSavedFile(fault: String?) {
        handle.recordSavedFileFault(fault)
        let saved = ConfigurationSnapshot(at: path)
        watch.recordCheck(
            of: saved, hasFault: fault != nil, isInEffect: saved.text == loadedSnapshot.text, at: Clock.instant())
    }

    /// Throws unless this node reads `file`.
    func requireOwn(_ file: String) throws {
        guard FileAccess.resolved(file) != FileAccess.resolved(path) else { return }
        throw ServiceError("this node reads \(path), and not \(file)", .conflict)
    }

    /// Throws unless this node can replace its configuration, and these files beside it.
    func requireWritable(_ names: [String]) throws {
        for directory in [path, FileAccess.resolved(path)].map(parentDirectory(of:)) {
            if let reason = FileAccess.denialReason(directory, W_OK) {
                throw ServiceError("this node cannot write to \(directory): \(reason)", .conflict)
            }
        }
        for name in names where ConfigurationText.ReferencedFile(path: name).resolvedPath(beside: path) == nil {
            throw ServiceError("\(name) leads out of the configuration's directory", .conflict)
        }
    }

    nonisolated var nodeName: String { handle.startupConfiguration.node.name }

    /// Reloads the configuration file. If the file is invalid, the old configuration stays in effect unchanged.
    package func reload() async -> Result<ReloadOutcome, ReloadRefusal> { await runSerially { await self.load() } }

    func perform(_ step: ConfigurationRolloutStep, _ new: ConfigurationSnapshot?) async -> ConfigurationAnswer.Node {
        await runSerially {
            let answer = await self.applyStep(step, new)
            // The operator may have edited the saved file itself, and now leaves it as it is.
            if answer.state == .invalid, await self.isStarted { await self.checkSavedFile() }
            return answer
        }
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
            [loadedSnapshot, ConfigurationSnapshot(at: path), RollbackRecord(beside: path)?.previous ?? .init()]
            + offeredSnapshotsByDigest.values
        let bytes = snapshots.map { $0.files.values.reduce($0.text.count) { $0 + $1.count } }.max() ?? 0
        return .seconds(12 + 4 * (bytes >> 20))
    }

    var state: ConfigurationState {
        let last = RollbackRecord(beside: path)?.change ?? .init()
        return ConfigurationState(number: last.number, digest: last.digest, applied: revision.number)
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

    private func load() async -> Result<ReloadOutcome, ReloadRefusal> {
        do {
            let snapshot = ConfigurationSnapshot(at: path)
            let configuration = try Self.requireValid(Configuration.load(path: path))
            let outcome = try await activate(configuration, false)
            loadedSnapshot = snapshot
            // A setting that takes effect at the next start may also prevent it.
            if outcome.keysNeedingRestart.isEmpty { recordSavedFile(fault: nil) } else { await checkSavedFile() }
            return .success(outcome)
        } catch {
            handle.logRefusedReload("\(error)")
            if isStarted { recordSavedFile(fault: "\(error)") }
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
            if step.isCheck {
                if step.triesLogins, let rejection = await handle.rejectionOfNewLogin(in: configuration) {
                    answer.loginRejected = true
                    throw ServiceError("\(rejection). The present login works; to replace it anyway, add --force")
                }
                if step.action != .reload { try await handle.checkStart(withDraft: configuration) }
            }
            if step.isCheck || step.isLocal {
                answer.restart = try await activate(configuration, true).keysNeedingRestart
            }
            if step.isCheck { return answer }
            let savedText = ConfigurationText.content(of: path)
            try staged.commit()
            answer.state = .changed
            // Setup restarts the node next. Until then the old settings stay whole.
            if step.isLocal, !answer.restart.isEmpty { return answer }
            let outcome = try await load().get()
            (answer.changed, answer.restart) = (outcome.changedKeys, outcome.keysNeedingRestart)
            // A rollback also replaces an edit that was never loaded, such as one that broke the file.
            let hasUndoneEdit = new == nil && ConfigurationText.content(of: path) != savedText
            if outcome.changedKeys.isEmpty, answer.difference.isEmpty, !hasUndoneEdit { answer.state = .unchanged }
            if let number = revision.number(after: step) { await advanceRevision(to: number) }
        } catch {
            let remedy = (error as? FileError).map {
                $0.isDiskFull
                    ? "; free some space"
                    : "; let the node write to that directory, or change the files yourself and run: baton reload --all"
            }
            answer.state = step.isCheck ? .invalid : .missed
            answer.error =
                staged.replacingDraftPaths(in: "\(error)").replacing(bytes: ".\(nodeName).staged", with: "")
                + (remedy ?? "")
        }
        return answer
    }

    private func stage(
        _ step: ConfigurationRolloutStep, _ new: ConfigurationSnapshot?, _ staged: inout StagedFiles,
        _ answer: inout ConfigurationAnswer.Node
    ) throws {
        if new != nil, state.number >= step.change.number { throw Self.concurrentChangeError }
        if let new, step.isLocal, step.isCheck {
            // Setup may write the files itself, so a check must not need access to their directory.
            for (name, content) in new.files {
                let target = name.hasPrefix(bytes: "/") ? name : "\(parentDirectory(of: path))/\(name)"
                guard ConfigurationText.content(of: target) != content else { continue }
                try staged.addForCheck(Array(content), for: target, in: handle.directory.path)
            }
            try staged.addForCheck(Array(new.text), for: path, in: handle.directory.path)
        }
        let plan = try ConfigurationWritePlan(step, new, path: path, nodeName: nodeName, loaded: loadedSnapshot)
        (answer.difference, answer.warnings) = (plan.difference, plan.warnings)
        for write in plan.writes where !(step.isLocal && step.isCheck) {
            try staged.add(Array(write.content), for: write.path, followsLink: write.path != path + ".before")
        }
    }
}
