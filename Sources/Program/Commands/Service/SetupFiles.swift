internal import Configuration
internal import Glibc
internal import Platform

/// Writes what `baton setup` produces into the configuration directory.
struct SetupFiles {
    let directory: String

    var configurationPath: String { directory + "/baton.json5" }

    /// Replaces the configuration and the files that it names, provided that the result is valid.
    ///
    /// A file that had other content is kept as NAME.before.
    func install(_ text: String, files: [String: [UInt8]]) throws {
        let (path, draft) = (configurationPath, configurationPath + ".new")
        try write(Array(text.utf8), to: draft)
        defer { unlink(draft) }
        let changed = files.map {
            (path: "\(directory)/\($0)", new: $1, former: FileContent.read("\(directory)/\($0)"))
        }
        .filter { $0.new != $0.former }
        // Validating the draft reads these files, so write them first.
        for file in changed { try write(file.new, to: file.path) }
        let reading = Configuration.load(path: draft)
        for error in reading.errors { Output.error("\(path): \(error)") }
        for warning in reading.warnings { Output.error("\(path): warning: \(warning)") }
        for file in changed {
            if let former = file.former {
                try write(former, to: reading.errors.isEmpty ? file.path + ".before" : file.path)
            } else if !reading.errors.isEmpty {
                unlink(file.path)
            }
        }
        guard reading.errors.isEmpty else {
            throw CommandFailure("\(path) was not changed: the result would be invalid")
        }
        if let former = FileContent.read(path) { try write(former, to: path + ".before") }
        guard rename(draft, path) == 0 else { throw Self.failure(path) }
    }

    /// Writes a file that only Baton's user can read, because the node refuses a secret that others can read.
    private func write(_ bytes: [UInt8], to path: String) throws {
        if access(directory, F_OK) != 0 {
            do throws(FileError) { try makeDirectory(directory) } catch { throw CommandFailure(error.description) }
            chmod(directory, 0o755)
        }
        // Overwriting a file keeps its mode, so restrict the mode first.
        guard chmod(path, 0o600) == 0 || errno == ENOENT, FileContent.write(bytes, to: path) else {
            throw Self.failure(path)
        }
        guard let user = getpwnam("baton"), getuid() == 0 else { return }
        guard chown(path, user.pointee.pw_uid, user.pointee.pw_gid) == 0 else { throw Self.failure(path) }
    }

    static func failure(_ path: String) -> CommandFailure {
        let remedy = errno == EACCES ? "; run setup as root, or choose another --directory" : ""
        return CommandFailure("\(path): \(String(cString: strerror(errno)))\(remedy)")
    }
}
