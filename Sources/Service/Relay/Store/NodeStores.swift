package import Store
package import Suppressions

/// A node's replicated stores (`store.md`), apart from the event log. Any thread may use them.
package struct NodeStores: Sendable {
    /// Suppressions, unsubscribes, templates, lists and broadcasts.
    package let main: Store
    package let audit: Store
    /// The responses to idempotent requests, and what senders did recently.
    package let requests: Store
    package let suppressions: SuppressionStore
}
