package import Crashes
package import Configuration
package import EventLoop
package import Logging
package import Node
package import Platform
internal import Primitives
internal import Routing
package import SMTP
internal import Synchronization
internal import Tracking

/// The path of every message into the queue, whether it arrives over SMTP, over HTTP or by import:
///
///     receive → repair → authorize → rewrite                 `ArrivingMessage`
///     readdress → count against the quota → sign → enqueue   `PendingSubmission`
///
/// This object holds the settings and resources that all messages share.
// Sendable: its state is confined to `loop`. Methods that other threads may call switch to `loop` first.
package final class Pipeline: ProblemSource, @unchecked Sendable {
    /// The memory for all arriving messages together, in bytes. Above it, each message may buffer only `minimumBufferPerMessage`.
    private static let maximumBufferedContentBytes = 128 << 20
    private static let minimumBufferPerMessage = 8 << 10

    package let node: any NodeGateway
    package let loop: Loop
    package let log: LogWriter
    package let signer: DKIMSigner
    package let quarantine: QuarantinedItems
    package let senderActivity = SenderActivity()
    let spool: ContentSpool
    /// Composes large messages off the loop.
    let composerThread: WorkThread

    package private(set) var settings: Configuration.SMTP
    package private(set) var rewrites: [Configuration.Rewrite] = []
    private(set) var recipientPolicy = RecipientPolicy()
    /// Caches `!recipients.isEmpty`, so that the per-message check is cheap.
    private(set) var hasRecipientPolicy = false
    package private(set) var tracking = Configuration.Tracking()
    /// Whether `tracking.url` is set, readable from other threads.
    let isTrackingConfigured = Atomic(false)
    // Header field names, in lower case.
    /// Baton's own options in SMTP mail.
    package static let optionFieldNames = ["x-baton-track", "x-baton-list", "x-baton-tag", "x-baton-metadata"].map {
        Array($0.utf8)
    }
    /// The field with the client's idempotency key; empty for none.
    private(set) var idempotencyHeaderName: [UInt8] = []
    /// Fields that are removed from SMTP mail.
    private(set) var removedFieldNames: [[UInt8]] = []
    /// Fields whose values are collected: those that routes match, the idempotency key, options, and the marks of bulk mail.
    package private(set) var collectedFieldNames: [[UInt8]] = []
    private(set) var bulkMailDetector = BulkMailDetector()

    /// Nil until the sending API has started.
    package var controlHeaderHandler: (any ControlHeaderHandler)?
    /// No new message is accepted; SMTP transactions in flight still finish.
    package var isDraining = false
    /// Whether clients that keep their connections should move to another node, because this one will soon refuse mail.
    /// May be used on any thread.
    package var shedsClients: Bool {
        get { shedsClientsFlag.load(ordering: .relaxed) }
        set { shedsClientsFlag.store(newValue, ordering: .relaxed) }
    }
    private let shedsClientsFlag = Atomic(false)
    /// The buffer capacity of all arriving messages, in bytes. Atomic, because the pool's event loops update it too.
    let bufferedContentBytes = Atomic(0)
    var foreignFromTracker = ForeignFromTracker()

    package init(
        _ configuration: Configuration, node: any NodeGateway, loop: Loop, log: LogWriter, composerThread: WorkThread
    ) {
        self.node = node
        self.loop = loop
        self.log = log
        self.composerThread = composerThread
        quarantine = node.quarantine
        signer = DKIMSigner(log: log)
        spool = ContentSpool(directory: configuration.node.dataDirectory)
        settings = configuration.smtp
        reload(configuration)
    }

    package func reload(_ configuration: Configuration) {
        settings = configuration.smtp
        rewrites = configuration.rewrites
        recipientPolicy = configuration.recipients
        hasRecipientPolicy = !recipientPolicy.isEmpty
        let old = exchange(&tracking, with: configuration.tracking)
        (tracking.opensOf, tracking.clicksOf) = (old.opensOf, old.clicksOf)
        isTrackingConfigured.store(tracking.url != nil, ordering: .relaxed)
        idempotencyHeaderName = Array(settings.idempotencyHeader.lowercased().utf8)
        let key = idempotencyHeaderName.isEmpty ? [] : [idempotencyHeaderName]
        let routed = Route.headerFields(of: configuration.routes).map { Array($0.utf8) }
        collectedFieldNames = routed + key + Pipeline.optionFieldNames + BulkMailDetector.bulkHeaderNames
        bulkMailDetector = BulkMailDetector(keeping: routed)
        removedFieldNames =
            key
            + (settings.keepBcc
                ? [MessageFingerprinter.returnPathFieldName] : MessageFingerprinter.bccAndReturnPathNames)
    }

    package func applyTrackingOverrides(of credentials: [any Credential]) {
        (tracking.opensOf, tracking.clicksOf) = ([:], [:])
        for credential in credentials {
            if let opens = credential.terms?.trackOpens { tracking.opensOf[credential.name] = opens }
            if let clicks = credential.terms?.trackClicks { tracking.clicksOf[credential.name] = clicks }
        }
    }

    /// Ends the pipeline's worker threads. Call it after the loop has stopped.
    package func stop() {
        spool.repairThread.stop()
        spool.thread.stop()
        signer.stop()
    }

    package func reportStatus(in status: inout NodeStatus) {
        if settings.foreignFrom != .reject { status.problems += foreignFromTracker.problems(at: Clock.instant()) }
        status.problems += senderActivity.problems(at: Clock.now())
    }

    package func isTracked(user: String) -> Bool {
        tracking.url != nil && tracking.defaults(for: user) != (false, false)
    }

    /// Whether the arriving messages together hold more than `maximumBufferedContentBytes` in memory. It can be read
    /// from any thread.
    package var isShortOfMemory: Bool {
        bufferedContentBytes.load(ordering: .relaxed) > Pipeline.maximumBufferedContentBytes
    }

    /// How much of one message is kept in memory before it moves to the spool.
    var bufferLimitPerMessage: Int {
        isShortOfMemory ? Pipeline.minimumBufferPerMessage : ArrivingMessage.spoolThreshold
    }

    /// Rejects envelope senders that are certainly forged, so that no bounce goes to them: senders outside `smtp.senderDomains`,
    /// and invalid addresses in the report domain. Also applies `smtp.rejectSenders`.
    package func senderDomainRefusal(for sender: Address) -> Reply? {
        if settings.rejectedSenders?.contains(sender) == true {
            return Reply(553, 5, 7, 1, "This sender is not accepted (smtp.rejectSenders)")
        }
        let domains = settings.senderDomains
        if !domains.isEmpty,
            !domains.contains(where: { $0.matches(sender.domain) || $0.matches(sender.withASCIIDomain.domain) })
        {
            return Reply(553, 5, 7, 1, "Senders of this domain are not accepted (smtp.senderDomains)")
        }
        guard let domain = node.reportDomain, domain.utf8.count == sender.domain.count, domain == sender.domainKey,
            node.reportAddressRefusal(for: sender) != nil
        else { return nil }
        return Reply(553, 5, 7, 1, "This sender domain is reserved for the relay's own bounce addresses")
    }
}

extension Reply {
    package static let shuttingDown = Reply(421, 4, 3, 2, "Shutting down, try again later or use another server")
}
