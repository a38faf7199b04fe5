internal import CLinux
internal import Glibc
internal import Primitives

/// Reads a secret from a file. Files that every user of the machine can access are rejected, except in a container.
package enum SecretFile {
    package struct Refusal: Error, Hashable, Sendable, CustomStringConvertible {
        package var text: String
        package var description: String { text }

        package init(text: String) { self.text = text }
    }

    /// A path that consists of this prefix and a variable name refers to a secret in that environment variable.
    package static let environmentPathPrefix = "(environment) "

    private static func environmentSecret(_ path: String) -> [UInt8]? {
        path.removing(prefix: environmentPathPrefix).flatMap(ProcessEnvironment.value).map { Array($0.utf8) }
    }

    /// Returns the file's first line without surrounding spaces. The line must not be empty. The file may have up to 64 KiB,
    /// because OAuth tokens can be long.
    package static func read(_ path: String) throws(Refusal) -> [UInt8] {
        if let problem = problem(of: path) { throw Refusal(text: problem) }
        switch environmentSecret(path).map(Result.success) ?? readFile(path, limit: 64 << 10) {
        case .failure(let failure): throw Refusal(text: "\(path) cannot be read: \(failure.text)")
        case .success(let bytes):
            let line = bytes.prefix { $0 != 0x0a && $0 != 0x0d }.drop { $0 == 0x20 || $0 == 0x09 }
            let end = line.lastIndex { $0 != 0x20 && $0 != 0x09 }
            guard let end else { throw Refusal(text: "\(path) is empty: expected the secret in its first line") }
            return Array(line[line.startIndex...end])
        }
    }

    /// Reads a password or token as text. Removes a byte order mark and rejects UTF-16, both of which Windows tools
    /// write.
    package static func readText(_ path: String) throws(Refusal) -> [UInt8] {
        let line = try read(path)
        guard !line.contains(0) else { throw Refusal(text: "\(path) contains a NUL byte; save it as UTF-8") }
        return line.starts(with: [0xef, 0xbb, 0xbf]) ? Array(line.dropFirst(3)) : line
    }

    /// Why a file cannot serve as a secret; nil when it can.
    package static func problem(of path: String) -> String? {
        if environmentSecret(path) != nil { return nil }
        if let problem = unreadableReason(path) { return problem }
        var status = stat()
        guard stat(path, &status) == 0 else { return "\(path): \(systemError())" }
        if status.st_mode & 0o007 != 0, !isFromContainerRuntime(path, mode: status.st_mode) {
            return "\(path) is readable or writable by every user of this machine; try: chmod o= \(path)"
        }
        if status.st_size == 0 { return "\(path) is empty: expected the secret in its first line" }
        return nil
    }

    /// Whether a container runtime provided the file. Runtimes use mode 444 or 644, on a read-only mount or in /run/secrets.
    private static func isFromContainerRuntime(_ path: String, mode: mode_t) -> Bool {
        // Always false under systemd: ProtectSystem also mounts ordinary files read-only, and other users can read those files.
        guard ProcessEnvironment.value("SYSTEMD_EXEC_PID") != "\(getpid())", FileAccess.sandboxHiddenDirectories.isEmpty
        else {
            return false
        }
        var system = statvfs()
        if statvfs(path, &system) == 0, system.f_flag & UInt(ST_RDONLY) != 0 { return true }
        return mode & S_IWOTH == 0 && FileAccess.isInside(FileAccess.resolved(path), "/run/secrets")
    }
}

package struct FileFailure: Error { package var text: String }

/// Reads a whole file, which may also be a pipe.
package func readFile(_ path: String, limit: Int) -> Result<[UInt8], FileFailure> {
    if let reason = FileAccess.sandboxDenialReason(path) { return .failure(FileFailure(text: reason)) }
    let descriptor = baton_open(path, O_RDONLY | O_CLOEXEC, 0)
    guard descriptor >= 0 else { return .failure(FileFailure(text: FileAccess.explain(errno, path))) }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: limit + 1)
    var count = 0
    while count < bytes.count {
        let room = bytes.count - count
        let got = bytes.withUnsafeMutableBytes { Glibc.read(descriptor, $0.baseAddress?.advanced(by: count), room) }
        if got < 0, errno == EINTR { continue }
        guard got >= 0 else { return .failure(FileFailure(text: systemError())) }
        if got == 0 { return .success(Array(bytes[..<count])) }
        count += got
    }
    return .failure(FileFailure(text: "larger than \(limit) bytes"))
}

/// Why a file cannot be read; nil if it can.
package func unreadableReason(_ path: String) -> String? {
    if let reason = FileAccess.denialReason(path, R_OK) { return "\(path) cannot be read: \(reason)" }
    var status = stat()
    guard stat(path, &status) == 0 else { return "\(path) cannot be read: \(systemError())" }
    return status.st_mode & S_IFMT == S_IFREG ? nil : "\(path) is not a file"
}

private func systemError() -> String { String(cString: strerror(errno)) }

/// Reads a key or certificate file into memory.
package enum SmallFile {
    /// The largest accepted file, in bytes.
    package static let limit = 256 << 10

    /// The file's contents; nil if it cannot be read or is too large.
    package static func read(_ path: String) -> [UInt8]? {
        guard case .success(let bytes) = readFile(path, limit: limit) else { return nil }
        return bytes
    }
}
