internal import AdminTypes
internal import Configuration
internal import FoundationEssentials
internal import Primitives

/// `baton config rollback` on a host whose node does not run. It restores this host's files.
struct OfflineRollback {
    private let files: SetupFiles
    private let record: RollbackRecord

    /// Nil if the node runs, if the command names no file, or if that file has no rollback record.
    init?(_ arguments: Arguments) {
        guard !["node", "socket", "data"].contains(where: arguments.has),
            let path = (arguments.text("config") ?? DefaultConfiguration.findPath()).map(SetupFiles.absolute),
            let (directory, name) = path.split(atLast: "/"), let record = RollbackRecord(beside: path)
        else { return nil }
        // The saved file may be broken, or name another data directory than the running node has.
        let texts = [ConfigurationSnapshot(at: path).text, record.written, record.previous.text]
        let sockets = texts.compactMap {
            Configuration.read(Array($0), directory: directory).configuration?.adminSocketPath
        }
        guard Set(sockets).allSatisfy({ AdminClient(.unix($0)).isAbsent }) else { return nil }
        (files, self.record) = (SetupFiles(directory: directory, fileName: name), record)
    }

    func run(_ arguments: Arguments) throws -> Int32 {
        let saved = ConfigurationSnapshot(at: files.configurationPath)
        let restored = try record.restoredText(replacing: saved.text)
        var node = ConfigurationAnswer.Node(restored.nodeName ?? "this host", .valid)
        let current = try (try? ConfigurationText(Array(saved.text))) ?? ConfigurationText(Array(record.written))
        node.difference = current.difference(to: restored)
        var contents: [String: [UInt8]] = [:]
        for (name, content) in record.previous.files.sorted(by: { $0.key < $1.key }) where saved.files[name] != content
        {
            // The node's user can write the record, so it must not lead root to other directories.
            guard let relative = ConfigurationText.ReferencedFile(path: name).relativePath(in: files.directory) else {
                continue
            }
            contents[relative] = Array(content)
            node.difference.append("~ file \(name)")
        }
        Output.writeError("note: the node does not run, so only this host's files change; start it afterwards")
        if arguments.has("dry-run") { return try reportConfigurationChange(.init(nodes: [node]), arguments) }
        if !arguments.has("yes") {
            try requireTerminal()
            for line in node.difference { Output.writeError("  " + printable(line)) }
            guard Output.confirmChange("restore \(files.configurationPath)?") else { return 1 }
        }
        node.state = try files.install(restored.bytes, files: contents) ? .changed : .unchanged
        return try reportConfigurationChange(.init(nodes: [node]), arguments, showsDifference: arguments.has("yes"))
    }
}
