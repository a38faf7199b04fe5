/// The replicated data without which a node cannot tell what is stopped (`store.md`, 'Lost opt-outs and rules').
package enum StopSource: UInt8, CaseIterable, Sendable {
    /// The store: suppressions, unsubscribes and the state of broadcasts.
    case optOuts
    /// The cluster records.
    case rules

    package static let acceptLossCommand = "baton cluster accept-loss"

    package var name: String { self == .optOuts ? "opt-outs" : "rules" }
}

extension Node {
    /// Makes mail wait while a source cannot be read. The waiting mail has no timers, so all mail is scheduled afterwards.
    mutating func setUnreadable(_ sources: [StopSource]) {
        if !waits.unreadableSources.allSatisfy(sources.contains) { waits.review.beginScheduling(queue) }
        waits.setUnreadable(sources)
    }
}
