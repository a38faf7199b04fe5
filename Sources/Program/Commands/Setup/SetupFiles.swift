internal import Configuration
internal import FeedbackAPI
internal import FoundationEssentials
internal import Glibc
internal import Platform
internal import Primitives

/// Writes what `baton setup` produces into the configuration directory.
struct SetupFiles {
    let directory: String
    var fileName = "baton.json5"

    var configurationPath: String { "\(directory)/\(fileName)" }

    /// Whether `baton.service` reads these files.
    var isUsedBySystemdService: Bool { FileAccess.resolved(directory) == FileAccess.resolved("/etc/baton") }

    /// The node resolves a relative path against the configuration's directory, and not the working directory.
    static func absolute(_ path: String) -> String {
        path.isEmpty || path.hasPrefix(bytes: "/") ? path : FileAccess.resolved(".") + "/" + path
    }

    func existingConfiguration() throws -> ExistingConfiguration? {
        guard let bytes = FileContent.read(configurationPath) else {
            if errno == ENOENT { return nil }
            throw Self.errnoFailure(configurationPath)
        }
        return try ExistingConfiguration(bytes)
    }

    /// Replaces the configuration and the files that it names, provided that the result is valid.
    ///
    /// If a file's content changes, the previous version is kept as NAME.before. Returns whether any has changed.
    func install(
        _ text: [UInt8], files: [String: [UInt8]],
        load: (String) throws -> Configuration.LoadResult = { Configuration.load(path: $0) }
    ) throws -> Bool {
        let (path, draft) = (configurationPath, configurationPath + ".new")
        try write(text, to: draft)
        defer { unlink(draft) }
        var written: [(path: String, hadFormer: Bool)] = []
        do {
            // Validating the draft reads these files, so write them first.
            for (name, bytes) in files where FileContent.read("\(directory)/\(name)") != bytes {
                let file = "\(directory)/\(name)"
                try makeParent(of: file)
                written.append((file, try backUpExistingFile(file)))
                try write(bytes, to: file)
            }
            let reading = try load(draft)
            for warning in reading.warnings { Output.writeError("\(path): warning: \(warning)") }
            try FeedbackServer.checkKeys(
                requireValid(reading, or: "\(path) was not changed: the result would be invalid"))
            guard FileContent.read(path) != text else { return !written.isEmpty }
            let target = FileAccess.resolved(path)
            _ = try backUpExistingFile(path)
            guard rename(draft, path) == 0 else { throw Self.errnoFailure(path) }
            if FileAccess.resolved(path) != target {
                Output.writeError("note: \(path) is no longer a link to \(target), which was not changed")
            }
            return true
        } catch {
            for (file, hadFormer) in written { _ = hadFormer ? rename(file + ".before", file) : unlink(file) }
            throw error
        }
    }

    func differs(_ text: [UInt8], files: [String: [UInt8]]) -> Bool {
        FileContent.read(configurationPath) != text || files.contains { FileContent.read("\(directory)/\($0)") != $1 }
    }

    /// Like `install`, but validates as the service's user, and keeps a rollback record as a running node would.
    func installForService(_ text: [UInt8], files: [String: [UInt8]]) throws -> Bool {
        var former = ConfigurationSnapshot(at: configurationPath)
        former.files = former.files.filter { files[$0.key] != nil }
        let isChanged = try install(text, files: files) { draft in
            try Configuration.$draftFilesByPath.withValue([configurationPath: draft]) {
                try ServiceConfigurationCheck.loadAsServiceUser(configurationPath, isDraft: true)
            }
        }
        guard isChanged, !former.text.isEmpty else { return isChanged }
        let number = (RollbackRecord(beside: configurationPath)?.change.number ?? 0) &+ 1
        let change = ConfigurationChangeID(number: number, digest: hexadecimal(SHA256.hash(text)))
        try replaceRollbackRecord(with: .init(change: change, written: Data(text), previous: former, isLocal: true))
        return true
    }

    func replaceRollbackRecord(with record: RollbackRecord?) throws {
        let path = RollbackRecord.path(beside: configurationPath)
        if let record { try write(Array(record.encoded()), to: path) } else { try removeFile(at: path) }
    }

    /// Prints the errors of an invalid configuration, and throws.
    private func requireValid(_ reading: Configuration.LoadResult, or failure: String) throws -> Configuration {
        for error in reading.errors { Output.writeError("\(configurationPath): \(error)") }
        guard let configuration = reading.configuration else { throw CommandFailure(failure) }
        return configuration
    }

    /// Keeps the file's current version as `PATH.before`. Returns false if the file does not exist.
    private func backUpExistingFile(_ path: String) throws -> Bool {
        guard access(path, F_OK) == 0 else { return false }
        unlink(path + ".before")
        guard link(path, path + ".before") == 0 else { throw Self.errnoFailure(path) }
        return true
    }

    /// Writes a file that only Baton's user can read, because the node refuses a secret that others can read.
    ///
    /// Baton's user could place a link in the directory, so this always creates a new file and never writes through a link.
    private func write(_ bytes: [UInt8], to path: String) throws {
        try makeParent(of: path)
        let draft = path + ".part"
        unlink(draft)
        guard FileContent.create(bytes, at: draft), chownToServiceUser(draft), rename(draft, path) == 0 else {
            throw Self.errnoFailure(path)
        }
    }

    private func makeParent(of path: String) throws {
        guard let parent = path.split(atLast: "/")?.before else { return }
        if access(parent, F_OK) != 0 {
            if parent != directory { try makeParent(of: parent) }
            do throws(FileError) { try makeDirectory(parent) } catch { throw CommandFailure(error.description) }
            guard chownToServiceUser(parent) else { throw Self.errnoFailure(parent) }
        }
        guard FileAccess.isInside(FileAccess.resolved(parent), FileAccess.resolved(directory)) else {
            throw CommandFailure("\(parent) leads out of \(directory); copy \(path) yourself")
        }
    }

    private func chownToServiceUser(_ path: String) -> Bool {
        guard let user = getpwnam("baton"), getuid() == 0 else { return true }
        return lchown(path, user.pointee.pw_uid, user.pointee.pw_gid) == 0
    }

    static func errnoFailure(_ path: String) -> CommandFailure {
        let remedy = errno == EACCES ? "; run setup as root, or choose another --directory" : ""
        return CommandFailure("\(path): \(String(cString: strerror(errno)))\(remedy)")
    }
}
