internal import Glibc

/// How many files and sockets this process may have open at once.
package enum OpenFiles {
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

    /// Shells and containers give 1,024, for programs of long ago, and allow far more.
    package static func raiseLimit() {
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(resource, &limit)
    }

    private static var resource: __rlimit_resource_t { __rlimit_resource_t(RLIMIT_NOFILE.rawValue) }
}
