internal import Glibc
package import Platform
internal import Synchronization

/// Remembers whether this node's copy of replicated data is complete (`store.md`, 'Lost opt-outs and rules').
///
/// The mark is an empty file such as `store.lost`. A change only renames it, so it works on a full disk. Changes block.
package final class CompletenessMark: Sendable {
    /// The raw values are sent to peers.
    package enum State: UInt8, CaseIterable, Sendable {
        /// The copy began empty on a new disk. It has lost nothing, but cannot stand in for a lost one yet.
        case fresh
        case complete
        case lost

        /// The state once the copies of all live peers, which have these states, were fetched.
        package func next(afterFetching peers: [State], isInMajority: Bool) -> State {
            if peers.contains(.complete) { return .complete }
            guard self == .fresh, isInMajority else { return self }
            return peers.contains(.lost) ? .lost : .complete
        }
    }

    package struct Reading: Equatable, Sendable {
        /// Nil if the copy has never been opened.
        package fileprivate(set) var state: State?
        fileprivate var lossCount = 0
    }

    private let directory: String
    private let name: String
    /// The state that the disk has. This lock is held during I/O, unlike that of `current`.
    private let stored: Mutex<State?>
    private let current: Mutex<Reading>

    package init(of name: String, in directory: String) {
        (self.name, self.directory) = (name, directory)
        let found = State.allCases.last { access("\(directory)/\(name).\($0)", F_OK) == 0 }
        stored = Mutex(found)
        current = Mutex(Reading(state: found))
    }

    package var reading: Reading { current.withLock { $0 } }

    /// Call it before a damaged file is moved away. The loss applies to this process even if it cannot be stored.
    package func recordLoss() throws(FileError) {
        try stored.withLock { stored throws(FileError) in
            current.withLock { $0 = Reading(state: .lost, lossCount: $0.lossCount + 1) }
            try store(.lost, replacing: &stored)
        }
    }

    /// Call it before an empty file is created. That is a loss if there was a file before.
    package func recordMissingFile() throws(FileError) {
        if reading.state != nil { try recordLoss() }
    }

    /// Marks a file that has no mark yet. One that an earlier release left counts as complete.
    package func recordOpenFile(isNew: Bool) throws(FileError) {
        try stored.withLock { stored throws(FileError) in
            guard reading.state == nil else { return }
            current.withLock { $0.state = isNew ? .fresh : .complete }
            try store(isNew ? .fresh : .complete, replacing: &stored)
        }
    }

    /// Does nothing if the mark has changed since `before`, as when the copy was lost again while it was being filled.
    package func change(to state: State, from before: Reading) throws(FileError) {
        try stored.withLock { stored throws(FileError) in
            guard reading == before else { return }
            try store(state, replacing: &stored)
            current.withLock { $0.state = state }
        }
    }

    private func store(_ state: State, replacing old: inout State?) throws(FileError) {
        let path = "\(directory)/\(name).\(state)"
        if old.map({ rename("\(directory)/\(name).\($0)", path) }) != 0 {
            guard old == nil || errno == ENOENT else { throw FileError("rename", path) }
            _ = try OpenFile(path, .create)
        }
        old = state
        try synchronizeDirectory(directory)
    }
}
