/// A node's progress in copying the history that it should hold.
package struct HistoryProgress: Codable, Hashable, Sendable {
    package enum State: String, Codable, Sendable { case comparing, copying, complete }

    package var state = State.comparing
    /// The number of days that still have segments to copy.
    package var daysLeft = 0
    /// The rows (one per recipient) copied since the history was last complete.
    package var copiedRows = 0
    /// Why the last attempt failed.
    package var error: String?
    /// Set while the history is behind the node's own journals, so that peers cannot copy all of it yet.
    package var completeUpTo: String?

    package init(state: State = .comparing) { self.state = state }
}
