internal import Configuration
internal import DataDirectory
internal import FoundationEssentials
internal import Glibc
internal import Platform

/// What commands read and move in a node's data directory.
struct DataDirectoryFiles {
    let path: String

    init(path: String) { self.path = path }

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
    var isUnused: Bool { readAsOwner { LockedDirectory.isUnused(path) } == true }

    /// Why a node with this configuration would refuse the directory; nil if no reason is known.
    func refusal(of configuration: Configuration) -> String? {
        readAsOwner { () -> String? in
            let (cluster, node) = (configuration.cluster.name, configuration.node.name)
            do { try LockedDirectory.checkOwner(of: path, cluster: cluster, node: node) } catch { return "\(error)" }
            return nil
        } ?? nil
    }

    /// The owner could have placed links there. Nil if the directory belongs to no node, or cannot be read as its owner.
    private func readAsOwner<Value>(_ read: () -> Value) -> Value? {
        guard owner != nil, let account = try? ServiceAccount(nil, orOwnerOf: path, nil) else { return nil }
        return try? account.impersonate(remedy: "", read)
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
