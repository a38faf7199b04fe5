/// A command failed or no node responded; `text` is one line for standard error.
package struct CommandFailure: Error {
    package var exitStatus: Int32
    package var text: String

    package init(_ text: String, exitStatus: Int32 = 1) {
        self.text = text
        self.exitStatus = exitStatus
    }
}

/// A usage error: one line on standard error, and exit status 2.
package struct UsageError: Error {
    package var text: String
    package init(_ text: String) { self.text = text }
}
