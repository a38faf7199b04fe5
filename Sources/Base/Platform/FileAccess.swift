internal import Glibc
internal import Primitives

/// Explains why the effective user cannot use a file, and what to do about it.
package enum FileAccess {
    /// Directories to treat as inaccessible, each with the systemd setting that hides it from the service.
    @TaskLocal package static var sandboxHiddenDirectories: [String: String] = [:]

    /// Why the access (`R_OK`, …) would fail; nil if it is permitted.
    package static func denialReason(_ path: String, _ mode: Int32) -> String? {
        if let reason = sandboxDenialReason(path) { return reason }
        return permits(path, mode) ? nil : explain(errno, path)
    }

    package static func isInside(_ path: String, _ directory: String) -> Bool {
        (path + "/").hasPrefix(bytes: directory.hasSuffix("/") ? directory : directory + "/")
    }

    /// The absolute path without symbolic links; the path itself if it cannot be resolved.
    package static func resolved(_ path: String) -> String {
        guard let real = realpath(path, nil) else { return path }
        defer { free(real) }
        return String(cString: real)
    }

    static func sandboxDenialReason(_ path: String) -> String? {
        for (directory, setting) in sandboxHiddenDirectories
        where isInside(path, directory) || isInside(resolved(path), directory) {
            return "the service's \(setting) setting hides \(directory); move it out of there"
        }
        return nil
    }

    static func explain(_ code: Int32, _ path: String) -> String {
        let text = String(cString: strerror(code))
        guard code == EACCES else { return text }
        let user = userName(geteuid())
        let parents = path.utf8.indices.dropFirst().filter { path.utf8[$0] == UInt8(ascii: "/") }.map {
            String(path[..<$0])
        }
        if let closed = parents.first(where: { !permits($0, X_OK) }) {
            return "\(text): user \(user) cannot enter the directory \(closed)"
        }
        guard permits(path, F_OK) else { return "\(text): user \(user) cannot enter the directory that it links to" }
        return "\(text) for user \(user); try: chown \(user.shellQuoted) \(path.shellQuoted)"
    }

    /// The name of a system user, or the numeric ID if the user has no name.
    package static func userName(_ id: UInt32) -> String {
        var (entry, buffer) = (passwd(), [CChar](repeating: 0, count: 16 << 10))
        return buffer.withUnsafeMutableBufferPointer { buffer in
            var found: UnsafeMutablePointer<passwd>?
            guard let start = buffer.baseAddress, getpwuid_r(id, &entry, start, buffer.count, &found) == 0, found != nil
            else { return "\(id)" }
            return String(cString: entry.pw_name)
        }
    }

    private static func permits(_ path: String, _ mode: Int32) -> Bool {
        faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0
    }
}
