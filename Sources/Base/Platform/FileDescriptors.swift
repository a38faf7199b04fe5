internal import Glibc

/// The process's limit on open files and sockets (`RLIMIT_NOFILE`).
package enum FileDescriptors {
    package static var limit: Int {
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return 1024 }
        return Int(clamping: limit.rlim_cur)
    }

    /// Whether the process or the system has no file descriptor left.
    package static var areExhausted: Bool {
        do throws(FileError) {
            _ = try OpenFile("/dev/null", .read)
            return false
        } catch {
            return error.isOutOfDescriptors
        }
    }

    /// Raises the soft limit to the hard limit. Shells and containers default to 1,024 for the sake of old programs.
    package static func raiseLimit() {
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(resource, &limit)
    }

    private static var resource: __rlimit_resource_t { __rlimit_resource_t(RLIMIT_NOFILE.rawValue) }
}
