package import Journal
package import Primitives
internal import Routing
internal import SMTP

/// A snapshot of an unfinished message, for operators.
package struct MessageStatus: Sendable {
    package enum State: String, Sendable, CaseIterable {
        case due, sending, retrying, waitingForUpstream = "waiting for upstream", held, scheduled, cancelled
        /// Delivered and kept, without a report so far. Only a search for this state shows it.
        case unconfirmed
    }

    package struct RecipientStatus: Sendable {
        package var address: String
        /// `delivered`, `failed`, `due`, `sending`, `retrying`, `waiting for upstream`, `held`, `scheduled`,
        /// `cancelled`, `expired`.
        package var state: String
        package var tries: Int
        package var due: WallTime?
        package var lastReply: String
        package var upstream: String
        /// What stops an unfinished recipient.
        package var stops: [Stop] = []
        /// The holds that the journal records, for a backup.
        package var holds: [Hold] = []
        /// The only upstream that may get the recipient, after a rejection that must not fail over.
        package var rejectingUpstream: String?
        /// Why the recipient may not use all upstreams of its route. A search leaves it nil.
        package var routeLimit: String?
    }

    package var id: MessageID
    package var journal: JournalID
    package var state: State
    package var accepted: WallTime
    package var sender: String
    /// The authenticated user's name; empty if there is none.
    package var user = ""
    /// The client's address and port; empty if it has logged in.
    package var client = ""
    package var recipients: [RecipientStatus]
    package var size: ByteCount
    package var messageIDField: String
    package var attempts: Int
    package var isUncertain: Bool
    package var due: WallTime?
    package var content: ContentReference
    /// Where `AcceptRecord.read` finds the message's stored fields and its user's address; nil if it has neither.
    package var acceptFrameOffset: UInt64?
    /// The positions of the unfinished recipients that match the filter; nil when no filter was applied.
    package var matchingRecipientIndices: [Int]?
}

extension Node {
    /// - Parameter optOuts: The result of looking up `optOutKeys(of:)`. Without it, the stops lack opt-outs.
    package func message(
        _ id: MessageID, optOuts: SuppressionLookupResult = SuppressionLookupResult(), at now: Now
    ) -> MessageStatus? {
        guard let key = queue.key(of: id), !queue[key].isFinishedButKept else { return nil }
        var status = queue.status(
            of: queue[key], jobs, StopCheck(self, optOuts: optOuts, at: now), at: now)
        for position in status.recipients.indices {
            status.recipients[position].routeLimit =
                status.recipients[position].rejectingUpstream.map {
                    "only \($0) may send this message: it has rejected it, and that rejection does not fail over"
                } ?? router.routeLimit(of: position, key, queue, rules, now)
        }
        return status
    }

    package func optOutKeys(of id: MessageID) -> [String] {
        guard let key = queue.key(of: id) else { return [] }
        return suppressions.index.keys(forTryOf: queue[key], checksList: configuration.suppressions.check != .off)
    }
}

extension MessageQueue {
    func status(
        of message: borrowing Message, _ jobs: borrowing JobTable,
        _ check: StopCheck, at now: Now
    ) -> MessageStatus {
        MessageStatus(
            id: message.id, journal: message.journal, state: state(of: message, jobs, at: now),
            accepted: message.accepted,
            sender: message.reversePath?.description ?? "<>", user: message.userName, client: message.clientAddress,
            recipients: message.recipients.enumerated().map { position, recipient in
                MessageStatus.RecipientStatus(
                    address: recipient.address.description, state: message.stateName(for: position, at: now),
                    tries: Int(recipient.tries), due: recipient.dueTime(at: now),
                    lastReply: recipient.lastReply,
                    upstream: recipient.upstream,
                    stops: recipient.isFinished ? [] : check.stops(of: position, in: message),
                    holds: recipient.isFinished ? [] : recipient.holds.all,
                    rejectingUpstream: recipient.rejectingUpstream)
            }, size: ByteCount(bytes: message.size),
            messageIDField: String(decoding: message.messageIDField, as: UTF8.self), attempts: Int(message.attempts),
            isUncertain: message.isPossibleDuplicate,
            due: (message.nextTry ?? message.nextDue).map { now.wall + ($0 - now.instant) },
            content: content(of: message), acceptFrameOffset: message.acceptFrameOffset)
    }

    func state(of message: borrowing Message, _ jobs: borrowing JobTable, at now: Now) -> MessageStatus.State {
        if message.isCancelled { return .cancelled }
        var state = MessageStatus.State.held
        for recipient in message.recipients {
            switch recipient.state {
            case .busy(let job):
                if jobs.contains(job) { return .sending }
            case .stalled: state = .waitingForUpstream
            case .waiting(let at) where state == .held || state == .retrying:
                state = at <= now.instant ? .due : message.isScheduled ? .scheduled : .retrying
            case .waiting, .held, .finished: break
            }
        }
        return state
    }
}

extension Message {
    /// Nil for a finished recipient.
    func state(of recipient: Int, at now: Now) -> MessageStatus.State? {
        switch recipients.state(recipient) {
        case .waiting(let at): at <= now.instant ? .due : isScheduled ? .scheduled : .retrying
        case .busy: .sending
        case .stalled: .waitingForUpstream
        case .held: scheduledRemoval(of: recipient) == nil ? .held : .cancelled
        case .finished: nil
        }
    }

    fileprivate func stateName(for recipient: Int, at now: Now) -> String {
        if case .finished(let finish) = recipients.state(recipient) { return finish.rawValue }
        return state(of: recipient, at: now)?.rawValue ?? ""
    }
}

extension Recipient {
    /// An operator's redirect overrides the rejection.
    fileprivate var rejectingUpstream: String? {
        guard !isFinished, redirectUpstream.isEmpty, let name = pendingRejection?.onlyUpstream else { return nil }
        return name.isEmpty ? nil : name
    }

    fileprivate func dueTime(at now: Now) -> WallTime? {
        if case .waiting(let at) = state { now.wall + (at - now.instant) } else { nil }
    }
}
