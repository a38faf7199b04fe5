internal import Glibc

/// Support for logging to systemd's journal through standard output or error.
package enum SystemdJournal {
    /// Whether the descriptor is connected to the journal. JOURNAL_STREAM is inherited even if output is redirected, so its
    /// device and inode are compared with the descriptor's (systemd.exec(5)).
    package static func isJournalStream(_ descriptor: CInt) -> Bool {
        var status = stat()
        guard let stream = getenv("JOURNAL_STREAM"), fstat(descriptor, &status) == 0 else { return false }
        return String(cString: stream) == "\(status.st_dev):\(status.st_ino)"
    }

    /// The line prefix that sets the journal's priority (sd-daemon(3)). The default priority is `info`.
    package static func prefix(for level: LogWriter.Level) -> StaticString {
        switch level {
        case .debug: "<7>"
        case .info: ""
        case .warning: "<4>"
        case .error: "<3>"
        }
    }
}
