internal import Configuration
internal import FoundationEssentials
internal import NodeServices
internal import Platform
internal import Primitives

/// The files that one step of a change replaces on this node.
struct ConfigurationWritePlan {
    /// The rollback file comes first and the configuration last, so that a node that crashes midway can still start
    /// and roll back.
    private(set) var writes: [(path: String, content: Data)] = []
    private(set) var difference: [String] = []
    private(set) var warnings: [String] = []

    /// - Parameter new: Nil for a rollback.
    init(
        _ step: ConfigurationRolloutStep, _ new: ConfigurationSnapshot?, path: String, nodeName: String,
        loaded: ConfigurationSnapshot
    ) throws {
        let last = RollbackRecord(beside: path)
        let undo = last?.change.digest == step.change.digest ? last : nil
        guard let source = new ?? undo?.previous else { return }
        guard path != Configuration.environmentPlaceholderPath else {
            throw ServiceError("this node has no configuration file; change its BATON_ variables and restart it")
        }
        if let problem = unreadableReason(path) { throw ServiceError(problem) }
        let saved = ConfigurationSnapshot(at: path).text
        var result = try ConfigurationText(Array(source.text))
        if new == nil, let undo {
            result = try undo.restoredText(replacing: saved)
        } else if !step.isLocal {
            result = try adoptSharedSettings(of: result, into: saved, nodeName: nodeName)
        }
        let text = Data(result.bytes)
        // A rollback also discards edits that were never loaded, so show those, unless they have broken the file.
        let edited = new == nil ? try? ConfigurationText(Array(saved)) : nil
        difference = try (edited ?? ConfigurationText(Array(loaded.text))).difference(to: result)

        // Setup also replaces certificates, and writes files that `config apply` never copies.
        let isLocal = new == nil ? undo?.isLocal == true : step.isLocal
        let files =
            isLocal ? source.files.keys.map { ConfigurationText.ReferencedFile(path: $0) } : result.referencedFiles
        // The operator may have edited the origin's files in place. Setup must not undo that: it may be a renewed certificate.
        let editedInPlace = new != nil && !isLocal && step.origin == nodeName ? loaded.files : [:]
        let replaced = replace(files, with: source.files, beside: path, editedInPlace: editedInPlace)

        var record: RollbackRecord?
        if new != nil, text != loaded.text || !difference.isEmpty {
            // When an interrupted run is retried, keep the rollback copies of the files that it already replaced.
            let former = (undo?.previous.files ?? [:]).merging(replaced) { $1 }
            record = RollbackRecord(
                change: step.change, written: text, previous: .init(text: loaded.text, files: former), isLocal: isLocal)
        } else if new != nil, !isLocal, last?.isLocal == true, last?.written == text {
            // This step spreads what setup changed here, so one rollback must undo both.
            record = last
            record?.change = step.change
        }
        if let record {
            writes.insert((RollbackRecord.path(beside: path), try record.encoded()), at: 0)
        }
        guard text != saved else { return }
        if step.isLocal { writes.append((path + ".before", saved)) }
        writes.append((path, text))
    }

    private mutating func adoptSharedSettings(of given: ConfigurationText, into saved: Data, nodeName: String) throws
        -> ConfigurationText
    {
        let merged: ConfigurationText
        do {
            merged = try ConfigurationText(Array(saved)).adoptingSharedSettings(of: given)
        } catch {
            throw ServiceError("the node's saved file has its local settings, so correct it first: \(error)")
        }
        if [nodeName, nil].contains(given.nodeName) {
            warnings = merged.difference(to: given).compactMap { $0.removing(prefix: "+ ") }
                .map { "\($0) was not applied, because it is a local setting" }
        }
        return merged
    }

    /// Returns the former content of the files that change.
    private mutating func replace(
        _ files: [ConfigurationText.ReferencedFile], with contents: [String: Data], beside path: String,
        editedInPlace: [String: Data]
    ) -> [String: Data] {
        var former: [String: Data] = [:]
        for file in Set(files).sorted(by: { $0.path < $1.path }) {
            guard let content = contents[file.path], let target = file.resolvedPath(beside: path) else { continue }
            let existing = ConfigurationText.content(of: target)
            if file.isNodeLocal, existing != nil { continue }
            if existing != content { writes.append((target, content)) }
            let old = existing == content ? editedInPlace[file.path] ?? existing : existing
            guard old != content else { continue }
            former[file.path] = old
            difference.append(old == nil ? "+ file \(file.path)" : "~ file \(file.path)")
        }
        return former
    }
}
