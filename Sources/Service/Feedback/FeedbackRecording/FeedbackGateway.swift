package import EventStore
package import Node
package import Primitives
package import Submission
package import Suppressions

/// What the `FeedbackRecorder` needs from the running node. Any thread or task may call it.
package protocol FeedbackGateway: Sendable {
    /// Passes reports to the node, and waits until it has tried to store the resulting suppressions. Returns false if there are
    /// none.
    func applyFeedback(_ events: [FeedbackEvent]) async -> Bool
    /// Returns whether this node's automatic suppressions so far reached a majority in time.
    func confirmSuppressions() async -> Bool
    /// Applies delivery reports to mail that is kept for resending. Returns once the frames are committed.
    func applyToKeptMail(_ matches: [RecipientReport]) async -> [KeptVerdict]
    /// Returns false if the bounce was not queued.
    func submitBounce(_ make: @escaping @Sendable (MessageID, DKIMSigner) -> PendingSubmission) async -> Bool
    /// Sends a request to one peer, or to all.
    func askPeers(_ request: PeerFeedback.Request, only node: String?) async -> PeerFeedback.Responses
    func eventLog() async -> EventLog
    func unsubscriptions() async -> Unsubscriptions
}
