internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Answers "what stops this recipient now?" for every try, transaction, release and query (`queue.md`, 'Stops').
///
/// It is a snapshot of the node. Use it at once and drop it, or the node's next change copies what the two share.
struct StopCheck {
    private let rules: MailRules
    private let providers: Providers
    private let recipientPolicy: RecipientPolicy
    private let suppressionCheck: SuppressionSettings.Check
    private let suppressionIndex: SuppressionIndex
    private let optOuts: SuppressionLookupResult
    private let quarantine: Quarantine
    private let pausedBroadcasts: Set<JournalID>
    private let unreadableSources: [StopSource]
    private let now: Now

    /// - Parameter optOuts: What the store has for the message's addresses. Without it, the answers lack opt-outs.
    init(_ node: borrowing Node, optOuts: SuppressionLookupResult = SuppressionLookupResult(), at now: Now) {
        rules = node.rules
        providers = node.router.providers
        recipientPolicy = node.configuration.recipients
        suppressionCheck = node.configuration.suppressions.check
        suppressionIndex = node.suppressions.index
        self.optOuts = optOuts
        quarantine = node.quarantined.current
        pausedBroadcasts = node.journals.paused
        unreadableSources = node.waits.unreadableSources
        self.now = now
    }

    /// False if only a hold or an opt-out can stop anything. That is the usual case, in which a try needs no snapshot.
    static func isNeeded(by node: borrowing Node) -> Bool {
        !node.rules.isEmpty || node.configuration.recipients.isRestricted || !node.quarantined.current.entries.isEmpty
            || !node.journals.paused.isEmpty || !node.waits.unreadableSources.isEmpty
    }

    /// The stops that cover all recipients of the message.
    func stops(of message: borrowing Message) -> [Stop] {
        var stops: [Stop] = []
        if quarantine.entries[message.id.ulid] != nil { stops.append(.quarantine(message.id)) }
        if pausedBroadcasts.contains(message.journal) { stops.append(.pausedBroadcast(message.journal)) }
        for source in unreadableSources where !message.isAlert {
            if source == .rules || suppressionCheck != .off || message.mailingList != nil {
                stops.append(.unreadable(source))
            }
        }
        return stops
    }

    /// All stops of an unfinished recipient.
    func stops(of position: Int, in message: borrowing Message) -> [Stop] {
        let recipient = message.recipients[position]
        var stops = stops(of: message)
        // Imported mail, bounces and mail from before the setting changed have not passed the check at RCPT.
        if !recipientPolicy.permits(recipient.address) { stops.append(.notAllowed) }
        if !rules.isEmpty { stops += holdingRules(of: recipient, in: message).map(Stop.rule) }
        let inForce = stops
        for hold in recipient.holds.all where !inForce.contains(where: { $0.hasPlaced(hold) }) {
            stops.append(.hold(hold))
        }
        guard !optOuts.isEmpty else { return stops }
        if let entry = suppression(of: position, in: message) { stops.append(.suppression(entry)) }
        if let stop = unsubscription(of: position, in: message) { stops.append(stop) }
        return stops
    }

    // MARK: Rules

    private func holdingRules(of recipient: Recipient, in message: borrowing Message) -> [MailRule] {
        let domain = recipient.address.domainKey
        let provider = providers.peekProvider(domain)
        let place = provider == .other ? domain : providers.name(provider)
        var subjects: [MailRule.Subject] = [
            .toDomain(domain),
            message.userName.isEmpty
                ? .clientToProvider(message.clientIP, provider: place)
                : .userToProvider(message.userName, provider: place),
        ]
        // The suspension of a sender is for new mail. For its upstream, a resend is new too.
        let isNew = !recipient.hasEarlierTry || message.wasResent
        for subject in MailRule.Subject.all(user: message.userName, sender: message.reversePath)
        where isNew || recipient.holds.all.contains(where: subject.hasPlaced) {
            subjects.append(subject)
        }
        let found =
            subjects.compactMap { rules.suspension($0, at: now.wall) }
            + rules.senders.rules(for: recipient.address, of: message)
        return found.filter { $0.action == .hold && !recipient.holds.exemptions.contains($0.exemption) }
    }

    // MARK: Opt-outs

    private func suppression(of position: Int, in message: borrowing Message) -> Suppression? {
        let address = message.recipients[position].address
        guard suppressionCheck != .off, !recipientPolicy.isArchive(address) else { return nil }
        if message.isOwnReport, suppressionCheck != .routing {
            // Someone who wants no mail still learns of their own bounces, if their address exists.
            return optOuts.entry(named: address.description, at: now).flatMap { $0.cause == .bounce ? $0 : nil }
        }
        // An operator's entry for an alias applies to its targets. A client's ORCPT is no alias of ours.
        if let alias = message.options.recipient(position).originalAddress,
            let entry = optOuts.suppression(of: alias, at: now), !entry.isAutomatic,
            recipientPolicy.forwards(alias, to: address)
        {
            return entry
        }
        guard let entry = optOuts.suppression(of: address, at: now) else { return nil }
        // A resend is new mail for its upstream, so it is checked like a submission.
        if suppressionCheck == .routing || message.wasResent { return entry.isOptOut || !message.isAlert ? entry : nil }
        if message.bypassesComplaints, entry.isCaused(by: message.userName) { return nil }
        return entry.isOptOut ? entry : nil
    }

    private func unsubscription(of position: Int, in message: borrowing Message) -> Stop? {
        for key in suppressionIndex.unsubscriptionKeys(of: position, message) {
            guard let record = optOuts.records[key], record.isVisible(at: now.wall) else { continue }
            return Unsubscription(key: key).map { Stop.unsubscription(list: $0.list, entry: record.value) }
        }
        return nil
    }
}

extension Stop {
    /// Whether the hold is this stop's record in the journal.
    func hasPlaced(_ hold: Hold) -> Bool {
        if case .rule(let rule) = self { rule.subject.hasPlaced(hold) } else { self.hold?.cause == hold.cause }
    }
}

extension MailRule {
    var exemption: HoldChange.Exemption { HoldChange.Exemption(rule: holdCause, createdAt: at) }
}
