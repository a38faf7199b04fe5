internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

typealias MessageKey = SlabKey

/// One unfinished or kept message: the index entry that every replica holds in memory.
struct Message: ~Copyable, Sendable {
    private struct Traits: OptionSet {
        let rawValue: UInt8

        static let eightBit = Traits(rawValue: 1)
        static let internationalized = Traits(rawValue: 2)
        static let authenticated = Traits(rawValue: 4)
        static let restored = Traits(rawValue: 8)
        static let noSenderReports = Traits(rawValue: 16)
        static let bypassesComplaints = Traits(rawValue: 32)
        static let predatesClockSetback = Traits(rawValue: 64)
    }

    // The properties are ordered to avoid padding: a queue can have a million messages.
    let id: MessageID
    let journal: JournalID
    /// The authenticated user's name, or else the client's address and port.
    private let userOrClientAddress: String
    let messageIDField: [UInt8]
    let accepted: WallTime
    private let storedSize: UInt32
    /// The byte distance from the content's first range to the accept frame; 0 if there is no `acceptFrameOffset`.
    private var acceptFrameDistance: Int32 = 0
    /// The routes whose message-level conditions this message satisfies.
    var matchedRoutes: Router.ConditionMask = 0
    /// The upstreams whose rejection or block made the message wait for its next try.
    var awaitedUpstreams: Router.UpstreamMask = 0
    /// The upstreams on the routes of the message's stalled recipients.
    var stalledBy: Router.UpstreamMask = 0
    private var rareState: RareState?
    var recipients: Recipients
    var isCommitted = false
    var isUncertain = false
    /// Whether a delay warning was sent, or none is wanted.
    var isDelayWarningDone: Bool
    /// Whether the message is listed in `UpstreamWaits` and in `StalledMessages`, respectively.
    var isInUpstreamWaits = false
    var isInStalledMessages = false
    /// Whether a recipient waits for its route's delivery window to open.
    var awaitsDeliveryWindow = false
    /// Whether the message has been stalled. Its jobs then queue with the retries.
    var wasStalled = false
    let reversePath: Address?
    /// The number of transactions started.
    var attempts: UInt32 = 0
    /// A hash of its `From` address; 0 if that is unknown.
    let fromAddressHash: UInt32
    private let firstByteRange: ContentPiece
    var unfinishedRecipientCount: Int32
    var jobCount: Int32 = 0
    /// Outcome and command frames that are appended and not committed.
    var uncommittedFrameCount: Int32 = 0
    /// The submission that still waits for its 250.
    var submissionTicket: Ticket?
    private var traits: Traits = []
    /// Kept apart from `options`, so that a campaign with a priority needs no `RareState` per message.
    let priority: Int8?
    /// See `AcceptRecord.repeatedContentHash`.
    let repeatedContentHash: UInt32
    /// The cached segment that holds the accept frame, if any.
    var cachedSegmentKey: RecentSegments.Key?
    /// Whether the message waits for the send time that its sender chose.
    var isScheduled: Bool
    /// Whether this node has started a transaction for the message in this epoch. Losing the journal rebuilds the
    /// index, which resets it.
    var hasAttemptInThisEpoch = false

    init(
        _ accept: borrowing AcceptRecord, in journal: JournalID, runs: [ContentPiece], frame: UInt64? = nil, at now: Now
    ) {
        id = accept.id
        self.journal = journal
        accepted = accept.time
        reversePath = accept.reversePath.map { Address(parsed: $0) }
        recipients = Recipients(accept.recipients, until: now.instant)
        // Cap the size, which may come from a file, so that sums of sizes cannot overflow.
        storedSize = UInt32(clamping: accept.size)
        if accept.isEightBit { traits.insert(.eightBit) }
        if accept.isInternationalized { traits.insert(.internationalized) }
        if !accept.user.isEmpty { traits.insert(.authenticated) }
        if accept.clientAddress == AcceptRecord.restoreClientAddress { traits.insert(.restored) }
        messageIDField = accept.messageIDField
        userOrClientAddress = accept.user.isEmpty ? accept.clientAddress : accept.user
        // Copy the options first: capturing `accept` in a closure would copy the whole record.
        var options = accept.options
        priority = options.priority
        if priority != nil { options.priority = nil }
        fromAddressHash = accept.authorHash
        repeatedContentHash = accept.repeatedContentHash
        isDelayWarningDone = !accept.recipients.indices.contains { options.recipient($0).wantsNotification(.delay) }
        isScheduled = options.hold != nil
        firstByteRange = runs.first ?? ContentPiece(offset: 0, byteCount: 0)
        isUncertain = accept.mayHaveBeenDelivered
        unfinishedRecipientCount = Int32(clamping: accept.recipients.count)
        if runs.count > 1 || accept.originalMessageID != nil || !options.isEmpty {
            rareState = RareState()
            rareState?.laterByteRanges = Array(runs.dropFirst())
            rareState?.originalMessageID = accept.originalMessageID
            rareState?.options = options
            rareState?.earliestSendTime = options.releaseTime(accepted: accept.time)
        }
        if let frame, !accept.headerFields.isEmpty || !accept.user.isEmpty {
            acceptFrameDistance = Int32(exactly: Int64(bitPattern: frame &- firstByteRange.offset)) ?? 0
        }
        if !accept.headerFields.isEmpty {
            // Applications assign scheduled mail to a batch with the label `batch_id`.
            let labels = isScheduled ? StoredField.label.values(in: accept.headerFields) : []
            let batches =
                StoredField.batch.values(in: accept.headerFields)
                + labels.compactMap { $0.removing(prefix: "batch_id=") }
            if !batches.isEmpty {
                if rareState == nil { rareState = RareState() }
                rareState?.batchIDs = batches
            }
            if StoredField.silent.occurs(in: accept.headerFields) {
                traits.insert(.noSenderReports)
                isDelayWarningDone = true
            }
            if StoredField.bypass.occurs(in: accept.headerFields) { traits.insert(.bypassesComplaints) }
            if case let providers = StoredField.control.values(in: accept.headerFields), !providers.isEmpty {
                ensureRareState().controlProviders = providers.compactMap(ControlProvider.init(rawValue:))
            }
            if case let categories = accept.categories, !categories.isEmpty {
                ensureRareState().categories = categories
                if categories.isFull { rareState?.laterTagHashes = accept.laterTagHashes }
            }
        }
        if isScheduled { scheduleAtSendTime(now) }
        if !accept.headerFields.isEmpty, let list = accept.unsubscribeScope {
            if rareState == nil { rareState = RareState() }
            rareState?.mailingList = list
        }
    }

    var size: UInt64 { UInt64(storedSize) }
    var isEightBit: Bool { traits.contains(.eightBit) }
    var isInternationalized: Bool { traits.contains(.internationalized) }
    var isRestored: Bool { traits.contains(.restored) }
    /// Whether the wall clock has been set back since `accepted`.
    var predatesClockSetback: Bool { traits.contains(.predatesClockSetback) }
    mutating func recordClockSetback() { traits.insert(.predatesClockSetback) }
    /// See `StoredField.silent`.
    var suppressesSenderReports: Bool { traits.contains(.noSenderReports) }
    /// See `StoredField.bypass`.
    var bypassesComplaints: Bool { traits.contains(.bypassesComplaints) }
    /// Whether Baton has written this bounce or warning itself.
    var isOwnReport: Bool { reversePath == nil && (originalMessageID != nil || clientAddress == Node.systemActorName) }
    var isAlert: Bool { reversePath != nil && clientAddress == Node.systemActorName }
    var isOwnMail: Bool { originalMessageID != nil || clientAddress == Node.systemActorName }
    private var hasUser: Bool { traits.contains(.authenticated) }

    /// The offset of the accept frame, for what the index omits: stored header fields and a user's address. Nil without either.
    var acceptFrameOffset: UInt64? {
        acceptFrameDistance == 0 ? nil : firstByteRange.offset &+ UInt64(truncatingIfNeeded: acceptFrameDistance)
    }

    /// A position in the journal that orders messages as their accept frames are ordered.
    var offset: UInt64 { firstByteRange.offset }

    /// See `AcceptRecord.unsubscribeScope`.
    var mailingList: String? { rareState?.mailingList }
    var categories: MailCategories { rareState?.categories ?? MailCategories() }

    /// See `StoredField.control`.
    var controlProviders: [ControlProvider] { rareState?.controlProviders ?? [] }

    /// See `AcceptRecord.laterTagHashes`.
    var laterTagHashes: [UInt32] { rareState?.laterTagHashes ?? [] }

    func isInBatch(_ id: String) -> Bool { rareState?.batchIDs.contains(id) == true }

    /// Makes the waiting recipients due at the send time. A wrong clock cannot extend the wait beyond what the sender
    /// asked for.
    mutating func scheduleAtSendTime(_ now: Now) { schedule(at: sendTimeInstant(now)) }

    mutating func schedule(at due: Instant) {
        for index in recipients.indices {
            if case .waiting = recipients[index].state { recipients[index].state = .waiting(until: due) }
        }
    }

    /// The send time to check on the wall clock. If the accepting clock was ahead, a relative delay uses only the monotonic clock.
    func requestedSendTime(_ now: Now) -> WallTime {
        guard accepted > now.wall else { return earliestSendTime }
        guard case .until(let time) = options.hold else { return now.wall }
        return earliestSendTime == accepted ? time : earliestSendTime
    }

    private func sendTimeInstant(_ now: Now) -> Instant {
        now.instant + min(max(.zero, earliestSendTime - now.wall), earliestSendTime - accepted)
    }

    /// The content's byte ranges in the journal, added header fields first.
    var byteRanges: [ContentPiece] { rareState.map { [firstByteRange] + $0.laterByteRanges } ?? [firstByteRange] }

    /// The content's length in bytes, in wire form.
    var contentByteCount: UInt64 {
        (rareState?.laterByteRanges ?? []).reduce(UInt64(firstByteRange.byteCount)) { $0 + UInt64($1.byteCount) }
    }

    /// The authenticated user's name; empty if there is none.
    var userName: String { hasUser ? userOrClientAddress : "" }

    /// The client's IP address; empty if the client authenticated.
    var clientIP: String { hasUser ? "" : IPAddress(client: userOrClientAddress)?.description ?? userOrClientAddress }

    /// Like `clientIP`, but with the port.
    var clientAddress: String { hasUser ? "" : userOrClientAddress }

    /// A hash of the user, or else of the client's address without its port. It is much cheaper than `clientIP`.
    var userOrClientHash: UInt64 {
        let hasPort = !hasUser
        var text = userOrClientAddress
        return text.withUTF8 { bytes in
            let end = hasPort ? bytes.lastIndex(of: UInt8(ascii: ":")) : nil
            return bytes[..<(end ?? bytes.count)].reduce(hasPort ? 2 : 1) { ($0 ^ UInt64($1)) &* 1_099_511_628_211 }
        }
    }

    /// The `FairKey.user`: a hash of the authenticated user, or else the sender's domain, or else the client.
    var fairQueueUserHash: UInt64 {
        if hasUser { return caseInsensitiveHash(userOrClientAddress.utf8, kind: 1) }
        return reversePath.map { caseInsensitiveHash($0.domain, kind: 2) }
            ?? caseInsensitiveHash(userOrClientAddress.utf8, kind: 3)
    }

    /// - Parameter destination: An `Address.domainHash`, or 0 in a queue that has one destination.
    func fairKey(to destination: UInt64) -> FairKey {
        FairKey(user: fairQueueUserHash, destination: destination, author: fromAddressHash)
    }

    /// Identifies the sender in `RecentRefusals` and `OutlierDetector`.
    var senderKey: UInt64 { reversePath?.senderKey(user: userName) ?? fairQueueUserHash }

    /// Whether the message was delivered to at least one recipient.
    var hasDeliveredRecipient: Bool { recipients.contains { $0.state == .finished(.delivered) } }

    /// Builds the SMTP transaction for the chosen recipients.
    ///
    /// - Parameter senderOfReports: The address to use in MAIL instead of a null reverse-path; nil to keep the null path.
    func transaction(
        _ id: UInt64, attempt: UInt32, to chosen: [UInt32], content: ContentReference, senderOfReports: Address? = nil
    ) -> Transaction {
        let options = envelopeOptions
        let request = TransactionRequest(
            id: id, reversePath: reversePath ?? senderOfReports,
            recipients: chosen.map { recipients.read(Int($0)) { $0.address } },
            size: contentByteCount,
            body: isEightBit ? .eightBit : .sevenBit, smtputf8: isInternationalized,
            options: options.recipients.isEmpty ? options : options.selectingRecipients(chosen.lazy.map { Int($0) }))
        return Transaction(
            request: request, message: self.id, attempt: attempt, content: content, recipientIndices: chosen)
    }

    /// Applies an operator's release to a recipient. It ends a hold, or else the wait for the send time.
    mutating func release(_ recipient: Int, _ time: WallTime, _ now: Now) {
        let wasHeld = recipients[recipient].state == .held
        recipients[recipient].state = .waiting(until: now.instant)
        recipients[recipient].becomeDue(at: time)
        rareState?.scheduledRemovals[recipient] = nil
        guard isScheduled else { return }
        if wasHeld {
            recipients[recipient].state = .waiting(until: sendTimeInstant(now))
        } else {
            isScheduled = false
            earliestSendTime = min(earliestSendTime, max(time, accepted))
        }
    }

    mutating func finish(_ recipient: Int, _ finish: Recipient.FinalStatus) {
        guard !recipients.state(recipient).isFinished else { return }
        recipients[recipient].state = .finished(finish)
        recipients[recipient].openAttemptNumber = 0
        unfinishedRecipientCount -= 1
    }

    /// When the next recipient is due or a cancelled one is removed, whichever comes first.
    var nextDue: Instant? {
        guard hasScheduledRemovals else { return nextTry }
        return (restorableRecipients.map { scheduledRemoval(of: $0)?.at } + [nextTry]).compactMap { $0 }.min()
    }

    /// When the next recipient is due; nil while none waits.
    var nextTry: Instant? {
        var earliest: Instant?
        for index in recipients.indices {
            if case .waiting(let due) = recipients.state(index), earliest.map({ due < $0 }) ?? true { earliest = due }
        }
        return earliest
    }
}

extension Message {
    /// Rarely needed state, allocated on demand. Its message is its only owner, and is never copied.
    // Sendable: it is reachable only through its message.
    private final class RareState: @unchecked Sendable {
        var laterByteRanges: [ContentPiece] = []
        var originalMessageID: MessageID?
        var options = EnvelopeOptions()
        var earliestSendTime: WallTime?
        @BoxedOptional var pendingCommand: PendingCommand? = nil
        var scheduledRemovals: [Int: ScheduledRemoval] = [:]
        /// The ids of the batches with which the message can be cancelled.
        var batchIDs: [String] = []
        var mailingList: String?
        var categories = MailCategories()
        var laterTagHashes: [UInt32] = []
        var controlProviders: [ControlProvider] = []
        var keptRecipientCount: Int32 = 0
        var isFinishedButKept = false
        var wasResent = false
        var isMarkedPossibleDuplicate = false
    }

    private mutating func ensureRareState() -> RareState {
        let known = rareState ?? RareState()
        rareState = known
        return known
    }

    /// For a bounce or warning, the id of the original message.
    var originalMessageID: MessageID? { rareState?.originalMessageID }

    /// The envelope options that the client requested, except for `priority`.
    var options: EnvelopeOptions { rareState?.options ?? EnvelopeOptions() }

    var envelopeOptions: EnvelopeOptions {
        var all = options
        if priority != nil { all.priority = priority }
        return all
    }

    /// The earliest time of delivery: acceptance, or the send time that the sender chose (RFC 4865). The lifetime
    /// starts here.
    var earliestSendTime: WallTime {
        get { rareState?.earliestSendTime ?? accepted }
        set { ensureRareState().earliestSendTime = newValue }
    }

    /// A command that waits for the message's running transactions to end.
    var pendingCommand: PendingCommand? {
        get { rareState?.pendingCommand }
        set { if newValue != nil || rareState != nil { ensureRareState().pendingCommand = newValue } }
    }

    /// The number of delivered recipients that are kept (`KeptMail`).
    var keptRecipientCount: Int32 {
        get { rareState?.keptRecipientCount ?? 0 }
        set { ensureRareState().keptRecipientCount = newValue }
    }

    /// Whether the message is finished, and remains in the index only for its kept recipients.
    var isFinishedButKept: Bool {
        get { rareState?.isFinishedButKept ?? false }
        set { ensureRareState().isFinishedButKept = newValue }
    }

    var wasResent: Bool {
        get { rareState?.wasResent ?? false }
        set { ensureRareState().wasResent = newValue }
    }

    /// Whether operators see it as uncertain. `isUncertain` covers only this message's own attempts.
    var isPossibleDuplicate: Bool { isUncertain || rareState?.isMarkedPossibleDuplicate == true }

    mutating func markAsPossibleDuplicate() { ensureRareState().isMarkedPossibleDuplicate = true }

    var hasScheduledRemovals: Bool { rareState?.scheduledRemovals.isEmpty == false }

    /// Non-nil for a recipient that was cancelled with a grace period, also after that period has ended.
    func scheduledRemoval(of recipient: Int) -> ScheduledRemoval? { rareState?.scheduledRemovals[recipient] }

    /// The cancelled recipients that can still be restored.
    var restorableRecipients: [Int] {
        (rareState?.scheduledRemovals.keys.sorted() ?? []).filter { !recipients.state($0).isFinished }
    }

    /// Every unfinished recipient is cancelled.
    var isCancelled: Bool { hasScheduledRemovals && restorableRecipients.count == Int(unfinishedRecipientCount) }

    /// A held recipient with a removal counts as cancelled.
    mutating func scheduleRemoval(of recipient: Int, _ removal: ScheduledRemoval?) {
        if removal != nil || rareState != nil { ensureRareState().scheduledRemovals[recipient] = removal }
    }

    mutating func postponeRemoval(of recipient: Int, until due: Instant) {
        ensureRareState().scheduledRemovals[recipient]?.at = due
    }
}

extension Address {
    /// A hash of the domain, which identifies it in `FairKey` and `GateScope`.
    var domainHash: UInt64 {
        // The buffer does not escape. It is cheaper than a slice, and each message needs this hash eight times.
        bytes.withUnsafeBufferPointer { caseInsensitiveHash($0.dropFirst(atSignPosition + 1)) }
    }

    /// A hash of a user and this sender's address. It leaves out any `+extension`, with which VERP makes each address unique.
    func senderKey(user: String) -> UInt64 {
        // The buffer does not escape.
        let mailbox = bytes.withUnsafeBufferPointer {
            caseInsensitiveHash($0[..<atSignPosition].prefix { $0 != UInt8(ascii: "+") }, kind: 4)
        }
        return mailbox ^ domainHash ^ caseInsensitiveHash(user.utf8, kind: 5)
    }
}

struct PendingCommand: Sendable {
    let submissionTicket: Ticket
    let command: Command
    /// The recipients that the command applies to.
    let recipientIndices: [Int]
    /// Whether a transaction that the command waited for sent its final dot but got no reply.
    var wasUnanswered = false
}

struct ScheduledRemoval: Sendable {
    var at: Instant
    /// `at` as a wall time, as stored in the `hold` frame.
    var time: WallTime

}
