// Re-exported, because nearly every file of this target uses the module's types for output and errors.
@_exported public import CommandSupport
internal import Glibc
package import Logging

extension Output {
    /// Writes to standard error. If standard error is systemd's journal, `level` sets the priority of the entry.
    package static func error(_ text: String, level: LogWriter.Level) {
        writeError(text, priority: "\(SystemdJournal.prefix(for: level))")
    }

    /// Sleeps between two updates. Returns false as soon as the reader of standard output, such as `head`, has gone.
    static func sleepUnlessClosed(forMilliseconds timeout: Int32) -> Bool {
        // poll(2) reports a closed pipe or terminal without being asked for any event.
        var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
        return poll(&output, 1, timeout) <= 0
    }

    /// Like `confirm`, but prints "nothing was done" if the operator declines.
    static func confirmChange(_ question: String) -> Bool {
        if confirm(question) { return true }
        writeError("nothing was done")
        return false
    }
}

/// - Parameter options: The options that skip the confirmation, which the error message suggests.
func requireTerminal(orAdd options: String = "--yes, or --dry-run for a preview") throws(UsageError) {
    if isatty(STDIN_FILENO) != 1 { throw UsageError("cannot ask for confirmation without a terminal; add \(options)") }
}
