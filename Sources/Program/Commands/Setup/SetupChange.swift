internal import AdminTypes
internal import Configuration
internal import FoundationEssentials
internal import Glibc
internal import NodeServices

/// Brings a draft of `baton setup` onto the disk, and with `--start` into effect.
///
/// A running node does that as for `config apply`. Setup writes the files itself only if no node can.
struct SetupChange {
    private let draft: SetupDraft
    private let files: SetupFiles
    private let data: DataDirectoryFiles?
    private let formerData: DataDirectoryFiles?
    private let formerRecord: RollbackRecord?
    private var needsRestart = true

    /// The node that the data directory belonged to before the change; nil if the new node adopts it.
    let dataOwner: String?
    /// The owner of the data directory if a member with another name takes its place, as when a host joins.
    let replacedNodeName: String?

    init(_ draft: SetupDraft, in files: SetupFiles) {
        let file = draft.options.file
        (self.draft, self.files) = (draft, files)
        data = DataDirectoryFiles(of: file, in: files.directory)
        formerData = draft.formerNodeConfiguration.flatMap { DataDirectoryFiles(of: $0, in: files.directory) }
        formerRecord = RollbackRecord(beside: files.configurationPath)
        let configuration = Configuration.read(file.bytes, directory: files.directory).configuration
        let name = configuration?.node.name ?? file.string("node.name")
        let isAdopted = data.map { $0.owner != name && $0.isUnused } == true
        dataOwner = isAdopted ? nil : data?.owner
        replacedNodeName = ClusterPlan(file).ownHost == nil || dataOwner == name ? nil : dataOwner
    }

    private var arguments: Arguments { draft.options.arguments }
    private var path: String { files.configurationPath }

    /// Returns whether any file has changed. If it throws, none has.
    mutating func write() throws -> Bool {
        let (text, named) = (draft.options.file.bytes, draft.options.filesToWrite)
        guard arguments.has("start") else {
            // The node reads a password at each login, so a new one takes effect even without a reload.
            let changesLogin = ["password-file", "client-secret-file", "user"].contains(where: arguments.has)
            if changesLogin, let answer = submitToNode(isDryRun: true), answer.loginRejected == true {
                throw refusal(answer)
            }
            // Refuse now, while the running node still has its own file. Its queue may yet empty before the start.
            if let replacedNodeName, let data, files.isUsedBySystemdService, AdminClient.local(data.path).isAnswering {
                try requireNoStoredData(at: replacedNodeName, in: data.path)
            }
            // A later `--start` no longer knows the former directory.
            if replacedNodeName == nil, let (directory, _) = abandonedData {
                Output.writeError(
                    "warning: the node would start empty; stop it and move the queue, keys and history from \(directory)"
                )
            }
            return try files.install(text, files: named)
        }
        if let (directory, owner) = abandonedData {
            try requireNoMail(at: owner, in: directory)
            try requireNoStoredData(at: owner, in: directory)
            return try files.installForService(text, files: named)
        }
        let isChanged = files.differs(text, files: named)
        guard let answer = submitToNode(isDryRun: false) else {
            if let check = submitToNode(isDryRun: true), check.error != nil { throw refusal(check) }
            return try files.installForService(text, files: named)
        }
        guard answer.error == nil else { throw refusal(answer) }
        for warning in answer.warnings { Output.writeError("\(path): warning: \(printable(warning))") }
        needsRestart = !answer.restart.isEmpty
        return isChanged
    }

    /// The data that the new node will not use, because it has another name or an empty directory.
    private var abandonedData: (directory: String, owner: String)? {
        if let replacedNodeName, let data { return (data.path, replacedNodeName) }
        guard dataOwner == nil, let formerData, let owner = formerData.owner, !formerData.isUnused else { return nil }
        return (formerData.path, owner)
    }

    /// Restarts the node if the change needs that, and returns to the old files if it fails to start.
    func putIntoEffect() throws {
        if needsRestart { try restart() } else { Output.writeLine("reloaded the node") }
        // A rollback must not return to the package's file, which relays nothing, or take the node out of its cluster.
        guard let former = newRecord.flatMap({ try? ExistingConfiguration(Array($0.previous.text)) }) else { return }
        if former.isPlaceholder || replacedNodeName != nil
            || ClusterPlan(former.file).ownHost != ClusterPlan(draft.options.file).ownHost
        {
            try files.replaceRollbackRecord(with: nil)
        }
    }

    private func restart() throws {
        if replacedNodeName == nil, let (directory, _) = abandonedData {
            Output.writeError("note: the node starts empty; its history and audit log stay in \(directory)")
        }
        var keptData: String?
        if let replacedNodeName, let data {
            guard systemctl("stop") else { throw startFailure(action: "stop") }
            let kept = try data.setAside(as: "before")
            Output.writeLine(
                "the former node \(replacedNodeName) had no mail, keys or opt-outs; its history and audit log are kept in \(kept)"
            )
            keptData = kept
        }
        guard systemctl("restart") else { throw try returnToOldFiles(keptData: keptData) }
        Output.writeLine("started the node")
    }

    /// Nil if no node can take the draft: none runs, or it reads another file or cannot write it.
    private func submitToNode(isDryRun: Bool) -> ConfigurationAnswer.Node? {
        guard let client = (formerData ?? data).map({ AdminClient.local($0.path) }), client.isAnswering else {
            return nil
        }
        var request = ConfigurationRequest(by: operatorName, reason: "baton setup")
        request.local = .init(path: SetupFiles.absolute(path), content: Data(draft.options.file.bytes))
        request.files = draft.options.filesToWrite.mapValues { Data($0) }
        (request.force, request.dryRun) = (arguments.has("force"), isDryRun)
        do {
            return try client.withLongTimeout.call(Endpoints.applyConfiguration, request).nodes.first
        } catch {
            let reason = (error as? CommandFailure)?.text ?? "\(error)"
            if !isDryRun { Output.writeError("note: the change needs a restart: \(printable(reason))") }
            return nil
        }
    }

    private func refusal(_ answer: ConfigurationAnswer.Node) -> CommandFailure {
        let outcome = answer.state == .invalid ? "nothing was changed" : "the change is not in effect"
        return CommandFailure("\(outcome): \(printable(answer.error ?? ""))")
    }

    private func requireNoMail(at former: String, in data: String) throws {
        guard let obstacle = AdminClient.local(data).waitForEmptyQueue() else { return }
        throw CommandFailure(
            "nothing was changed, because the former node \(former) may still have mail (\(obstacle)). Try "
                + "again when it runs with an empty queue, or give up its mail, keys and opt-outs: \(discardCommand(data))"
        )
    }

    private func requireNoStoredData(at former: String, in data: String) throws {
        let kinds = try AdminClient.local(data).storedDataKinds()
        guard !kinds.isEmpty else { return }
        throw CommandFailure(
            """
            nothing was changed, because the former node \(former) has \(formatList(kinds)), which the new node would lack
              1. save them: baton backup FILE --queue
              2. empty this host: \(discardCommand(data))
              3. repeat this command
              4. once all nodes run, add them: baton restore FILE --merge
            """)
    }

    private func discardCommand(_ data: String) -> String { "systemctl stop baton; mv \(data) \(data).before" }

    /// The rollback record, if this change has written it.
    private var newRecord: RollbackRecord? { RollbackRecord(beside: path).flatMap { $0 == formerRecord ? nil : $0 } }

    /// Returns the failure to report.
    private func returnToOldFiles(keptData: String?) throws -> CommandFailure {
        // After a first setup, there is no working relay to return to.
        guard let record = newRecord, let former = try? ExistingConfiguration(Array(record.previous.text)),
            !former.isPlaceholder, keptData == nil || former.file.string("node.name") == dataOwner
        else { return startFailure(action: "restart") }
        _ = systemctl("stop")
        if let keptData { try data?.restore(from: keptData) }
        _ = try files.install(former.file.bytes, files: record.previous.files.mapValues { Array($0) })
        try files.replaceRollbackRecord(with: formerRecord)
        let outcome =
            systemctl("restart") ? "runs with the old files again" : "does not start with the old files either"
        return CommandFailure(
            "the node did not start with the change, and \(outcome). The failed file is \(path).before; "
                + "for the reason, see: journalctl -u baton -p err -n 5")
    }

    private func startFailure(action: String) -> CommandFailure {
        CommandFailure(
            "systemctl \(action) baton failed; see: journalctl -u baton -p err -n 5. "
                + "Once the node runs, continue with: baton setup --print ports (or urls, invitation)")
    }

    private func systemctl(_ action: String) -> Bool { system("systemctl \(action) baton") == 0 }
}
