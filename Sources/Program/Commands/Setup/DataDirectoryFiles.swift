internal import Configuration
internal import DataDirectory
internal import FoundationEssentials
internal import Glibc
internal import Platform

/// What setup reads and moves in a node's data directory.
struct DataDirectoryFiles {
    let path: String

    /// Nil if the text is invalid, and names no directory.
    init?(of file: ConfigurationEditor, in directory: String) {
        let node = Configuration.read(file.bytes, directory: directory).configuration?.node
        guard let path = node?.dataDirectory ?? file.string("node.dataDirectory") else { return nil }
        self.path = path
    }

    /// The name of the node that the directory belongs to.
    var owner: String? {
        struct Identity: Decodable { var node: String }
        let bytes = FileContent.read(path + "/node.json")
        return bytes.flatMap { try? JSONDecoder().decode(Identity.self, from: Data($0)) }?.node
    }

    /// Whether no node runs in the directory, and none has ever stored anything there. Any node adopts it by itself.
    var isUnused: Bool {
        // Read as the owner, who could have placed links there. If that fails, the directory counts as used.
        guard owner != nil, let account = try? ServiceAccount(nil, orOwnerOf: path, nil) else { return false }
        return (try? account.impersonate(remedy: "") { LockedDirectory.isUnused(path) }) == true
    }

    /// Moves everything into a new subdirectory, because the data directory may be a mount point. Returns its path.
    func setAside(as prefix: String, except kept: String? = nil) throws -> String {
        let (entries, target) = (try directoryEntries(path), "\(path)/\(prefix)-\(time(nil))")
        guard mkdir(target, 0o700) == 0 else { throw SetupFiles.errnoFailure(target) }
        try Self.move(entries.filter { $0 != "lost+found" && "\(path)/\($0)" != kept }, from: path, to: target)
        return target
    }

    /// Undoes `setAside`. What a failed start has written meanwhile is set aside in turn.
    func restore(from kept: String) throws {
        rmdir(try setAside(as: "failed", except: kept))
        try Self.move(directoryEntries(kept), from: kept, to: path)
        rmdir(kept)
    }

    /// Moves `node.json` last, because it identifies the owner of any files that remain after an interruption.
    private static func move(_ names: [String], from source: String, to target: String) throws {
        for name in names.filter({ $0 != "node.json" }) + names.filter({ $0 == "node.json" }) {
            guard rename("\(source)/\(name)", "\(target)/\(name)") == 0 else {
                throw SetupFiles.errnoFailure("\(source)/\(name)")
            }
        }
    }
}
