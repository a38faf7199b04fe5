package import Crashes
package import Authentication
package import EventLoop
package import Journal
package import Node
package import Primitives
package import SMTP
package import Tracking

/// The interface through which the pipeline and SMTP sessions reach the node. It is needed because their Swift targets cannot
/// import `Relay`. Call it on the pipeline's loop.
package protocol NodeGateway: AnyObject {
    // Admission. The methods with a `Reply?` return the rejection, or nil.
    /// Why the node is not ready. For background work, which does not wait.
    func readinessRefusal() -> Reply?
    func admission(for need: Admission.Need) -> Admission
    /// Waits while an obstacle may still pass.
    func admit(_ need: Admission.Need) async -> Reply?
    /// May be used on any thread.
    var quarantine: QuarantinedItems { get }
    func suspensionReply(forSender sender: Address?, user: String) -> Reply?
    /// - Parameter stored: The result of looking up the address's `suppressionKeys`.
    func blockedRecipientReply(for address: Address, stored: SuppressionLookupResult) -> Reply?
    /// The two checks of `blockedRecipientReply` as separate calls, for HTTP requests, which cannot reject a single recipient.
    func suspensionReply(to address: Address) -> Reply?
    func suppression(of address: Address, stored: SuppressionLookupResult) -> Suppression?

    // The suppression list on disk.
    /// The store keys to look up for this address; nearly always none.
    func suppressionKeys(of address: Address) -> [String]
    func lookUpSuppressions(_ keys: [String]) async -> SuppressionLookupResult
    func consent(of address: Address, toList list: String, user: String) async -> ListConsent

    // The queue.
    func allotMessageID() -> MessageID
    /// Starts writing a message that is too large for one frame; nil if the node cannot accept it now.
    func beginStream() -> StreamID?
    /// Appends a piece, and waits until there is room for the next one. Returns false if the stream was lost.
    func append(_ piece: [UInt8], to stream: StreamID) async -> Bool
    func abortStream(_ stream: StreamID)
    /// Returns once the message is committed or rejected. Until then the node watches for `client` to disconnect.
    func submit(_ submission: Submission, from client: Connection?) async -> SubmissionAnswer
    /// Reports that the client missed the reply for this message, so that an identical submission counts as a retry.
    func reportClientMissedReply(_ id: MessageID)

    // Limits that are shared by the cluster.
    /// Whether the quota allows one more message, according to this node's counts.
    func check(_ quota: Quota) -> HourlyUserQuota.ReservationResult
    /// Counts messages against the quota, unless they would exceed it.
    func charge(_ quota: Quota, messages: Int, recipients: Int) async -> HourlyUserQuota.ReservationResult
    /// Gives access to the connection counts and rates of each client address.
    func withClientUsage<Result>(_ body: (inout ClientUsage) -> Result) -> Result
    func ban(of network: String) -> Ban?
    func add(_ ban: Ban)

    // Events and tracking.
    /// Whether a webhook receives the event `bounced` for this user's mail.
    func hasBounceWebhook(of user: String) -> Bool
    /// The keys for tracking links. Empty while the first key is being created or read.
    var trackingKeys: TrackingKeys { get }

    // Delivery reports.
    /// Whether the node sends delivery status notifications.
    var sendsDSNs: Bool { get }
    /// The domain of the tagged envelope senders (VERP), to which upstreams send reports; nil if none is configured.
    var reportDomain: String? { get }
    /// The rejection for an address in `reportDomain`; nil if the address is a valid tagged envelope sender.
    func reportAddressRefusal(for address: Address) -> Reply?
    /// Records mail to a tagged sender as feedback. It is never relayed.
    func receive(report content: [UInt8], _ envelope: Envelope) async -> Reply
}

extension NodeGateway {
    /// Waits while the node cannot store a message and soon may. The node also catches up, so that the caller can see whether
    /// the client's key or login was revoked meanwhile.
    func admitMessage() async -> Reply? {
        if let refusal = await admit(.message) { return refusal }
        return await admit(.login)
    }
}
