internal import EventStore
internal import Feedback
internal import Logging
internal import MailEvents
internal import MailHistory
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Synchronization

/// A report with what this node knows about its message.
struct MatchedReport: Sendable {
    var event: ReportedEvent
    var record: FeedbackRecord
    var sentDelivery: SentIndex.SentDelivery?
    /// The message's envelope, which is loaded from the journal only if needed.
    var envelope: SentMailReader.Envelope?
    /// The history's notes on this recipient of the message.
    var notes: [MailNote] = []
    /// A further deferral is not counted or published, but the kept copy notes it: the last one explains an expiry.
    var isDuplicate = false
    /// The history shows a complaint about any user's list mail, which explains what the provider remembers.
    var followsListComplaint = false

    var noteSubject: MailNote.RecipientKey { .init(record.message, String(decoding: record.recipient, as: UTF8.self)) }
    var user: String { sentDelivery?.user ?? envelope?.user ?? "" }
    /// Whether this is list mail. The result is reliable for complaints, for which the envelope is always looked up.
    var isListMail: Bool { envelope?.isListMail ?? notes.contains(where: \.marksListMail) }

    /// Whether the report's recipient is verified. The `Node` acts only on verified reports, since any recipient can forge one.
    var isRecipientVerified: Bool {
        !event.isOnlyRecorded && !event.isBounceWithoutRecipient && !concernsForwardedAddress
            && (sentDelivery != nil || envelope != nil)
    }

    /// Whether what failed is a member of a group, or a forwarding address. The recipient itself may have worked.
    var concernsForwardedAddress: Bool {
        record.kind != .delivered && !event.finalRecipient.isEmpty
            && canonicalAddress(event.finalRecipient) != canonicalAddress(record.recipient)
    }

    /// The report as an input event for the `Node` state machine.
    var feedbackEvent: FeedbackEvent {
        var lesson = FeedbackEvent(
            record.kind, of: record.message, upstream: record.upstream, recipient: Address(parsed: record.recipient),
            code: record.code, enhanced: record.enhanced, text: record.text,
            // Any recipient can forge a mailed report, so the node must not learn mail hosts from it.
            remoteHost: record.remoteHost.isEmpty || record.arrivalChannel == "report" ? nil : record.remoteHost)
        (lesson.cause, lesson.user, lesson.sentAt) = (record.cause, user, sentDelivery?.at)
        lesson.isRecordedAsUnsubscribe = optOutOrigin != nil || followsListComplaint
        (lesson.journal, lesson.client) = (sentDelivery?.journal, sentDelivery?.client ?? "")
        (lesson.categories, lesson.isSuperseded) = (sentDelivery?.categories, record.isSuperseded)
        return lesson
    }

    /// Whether this further deferral gives another reason than the history has. Replies often end with a session id.
    fileprivate var changesDelayReason: Bool {
        guard isDuplicate, record.code != nil || !record.text.isEmpty else { return false }
        let reason = MailEvent(record, user: "", node: "").notes.first?.note.reply.prefix(60)
        return !notes.contains {
            $0.kind == .deferred && $0.upstream == record.upstream && $0.reply.prefix(60) == reason
        }
    }

    /// The recipient's index in the envelope; nil unless `isRecipientVerified`.
    var recipientIndex: Int? {
        isRecipientVerified
            ? sentDelivery?.recipient ?? event.tag?.recipient ?? envelope?.index(of: record.recipient) : nil
    }

    /// `recipientIndex`, if the report concerns the kept copy. An unsubscribe does not, since a resend checks for one.
    var keptRecipientIndex: Int? { record.kind == .unsubscribed ? nil : recipientIndex }
}

/// Records matched reports on this node.
extension FeedbackRecorder {
    /// Acts on the new reports, stores them, and then logs and counts them.
    ///
    /// Resends, bounce notices and suppressions precede the report, so a crash can duplicate a notice but loses none of them.
    func recordMatchedEvents(_ events: [(event: ReportedEvent, sent: SentIndex.SentDelivery?)], _ batch: BatchContext)
        async
        -> RecordingResult
    {
        var taken = RecordingResult()
        guard !events.isEmpty else { return taken }
        guard let gateway = state.withLock({ $0.gateway }) else {
            taken.tryAgain = "\(localNode) has no upstream that reports back"
            return taken
        }
        await recordWithoutRecipient(events.filter { $0.sent?.sharesTransaction == true }, batch, &taken)
        let events = events.filter { $0.sent?.sharesTransaction != true }
        let reserved = await reserveNewReports(await matchToMessages(events, batch, &taken), &taken)
        defer {
            state.withLock {
                $0.unstoredEvents.subtract(reserved.filter { !$0.isDuplicate }.map { EventKey($0.record) })
            }
        }
        var reports: [MatchedReport] = []
        func postpone(_ reports: [MatchedReport], _ reason: String) {
            state.withLock { state in for report in reports { state.seenEvents.remove(report.record) } }
            taken.tryAgain = reason
        }
        for (var report, verdict) in zip(reserved, await applyToKeptMail(reserved, batch)) where !report.isDuplicate {
            switch verdict {
            case .resent: report.record.isSuperseded = true
            case .stands: break
            case .finished, .notKept:
                report.record.isSuperseded = report.notes.contains {
                    $0.upstream == batch.upstream && ($0.kind == .resent || $0.isSuperseded)
                }
            case .askOwner, .tryAgain:
                postpone([report], "the node that keeps the message cannot act on the report now")
                continue
            }
            // A complaint or an unsubscribe is never superseded: the recipient did receive a copy, whichever upstream sent it.
            if report.record.kind.isRecipientAction { report.record.isSuperseded = false }
            if let notice = bounceNotice(for: report, batch), await !submit(notice, gateway) {
                postpone([report], "this node cannot record feedback now")
            } else {
                reports.append(report)
            }
        }
        if case let changes = reserved.filter(\.changesDelayReason), !changes.isEmpty,
            case .failed(let failure) = await write(changes, gateway)
        {
            taken.tryAgain = failure
        }
        switch await store(reports, gateway) {
        case .failed(let failure):
            postpone(reports, failure)
            return taken
        case .onThisNode: taken.tryAgain = unconfirmedReason
        case .onMajority: if taken.known > 0, await !areStoredReportsSafe() { taken.tryAgain = unconfirmedReason }
        }
        taken.new += reports.count
        for report in reports {
            countEvent(report.record.kind.rawValue, at: batch.upstream)
            monitor.recordReport(by: batch.upstream, isDelivery: report.record.kind == .delivered)
            log.log("feedback", .info, report.record.logFields)
        }
        return taken
    }

    private var unconfirmedReason: String { "\(localNode) has kept the report, but too few nodes have confirmed it" }

    /// Determines each event's message and recipient. Unmatched and already stored events are only counted in `taken`.
    private func matchToMessages(
        _ events: [(event: ReportedEvent, sent: SentIndex.SentDelivery?)], _ batch: BatchContext,
        _ taken: inout RecordingResult
    ) async -> [MatchedReport] {
        var reports: [MatchedReport] = []
        var envelopes: [MessageID: SentMailReader.Envelope?] = [:]
        for (event, sent) in events {
            guard let message = sent?.message ?? event.tag?.message else {
                taken.unmatched += 1
                continue
            }
            var record = batch.makeRecord(event, of: message, sent)
            guard !isAlreadyRecorded(record) else {
                taken.known += 1
                continue
            }
            let needsEnvelope =
                notifiesSender(of: event, batch) || sent == nil || event.tag?.recipient != nil
                || event.isBounceWithoutRecipient
                || record.recipient.isEmpty
                || event.kind == .complained || event.cause == .earlierComplaint
            // Search for the envelope once per message. Retry a failed search only if `sent` now says which journal to read.
            if needsEnvelope, envelopes[message].map({ $0 == nil && sent?.journal != nil }) ?? true {
                envelopes[message] = .some(
                    await journalScanThread.run { [sentMailReader] in
                        sentMailReader.envelope(of: message, in: sent?.journal)
                    })
            }
            let envelope = envelopes[message] ?? nil
            // Trust an address from a free-text bounce only if the message is known to have had that recipient.
            var isMatched = batch.bounceText == nil || sent != nil || envelope != nil
            // Prefer the envelope's recipient address, because a report may name a forwarding address.
            if let envelope, !event.isBounceWithoutRecipient {
                if let index = sent?.recipient ?? event.tag?.recipient, envelope.recipients.indices.contains(index) {
                    record.recipient = envelope.recipients[index]
                }
                isMatched = envelope.index(of: record.recipient) != nil
            }
            // Treat mail to an erased address as unknown, even if the in-memory index still has it.
            let address = historyFollower.erasures.redacted(address: record.recipient, at: message.ulid.time)
            if isMatched, !address.isEmpty, !Erasures.hasErasureMarker(address) {
                reports.append(MatchedReport(event: event, record: record, sentDelivery: sent, envelope: envelope))
            } else {
                taken.unmatched += 1
            }
        }
        await reclassifyProviderSuppressions(&reports)
        // A provider's batch is in no particular order.
        return reports.sorted { $0.record.occurredAt < $1.record.occurredAt }
    }

    /// Whether a repetition of this report needs no work.
    func isAlreadyRecorded(_ record: FeedbackRecord) -> Bool {
        record.kind != .deferred && state.withLock { $0.hasStored(record) }
    }

    /// Returns further deferrals and the reports that are new, and reserves the latter against concurrent duplicates.
    private func reserveNewReports(_ reports: [MatchedReport], _ taken: inout RecordingResult) async -> [MatchedReport]
    {
        let earlier = reports.filter { !isFromThisProcess($0.sentDelivery) }
        if !earlier.isEmpty {
            let isCurrent = await historyFollower.catchUp(within: .seconds(2))
            // Defer only tagged bounces, which could notify the sender twice. Other duplicates get identical event ids and notes.
            if !isCurrent, earlier.contains(where: \.event.isRecentTaggedBounce) {
                taken.tryAgain = "\(localNode) is still reading earlier reports"
                return []
            }
        }
        let notes = await noteLookups.run(reports.map(\.noteSubject)) { [self] subjects in
            await queryHistory { history throws(DatabaseError) in try history.notes(on: subjects) }
        }
        // A duplicate is acknowledged only once the first request has stored the event, so wait briefly for that.
        let keys = reports.map { EventKey($0.record) }
        for _ in 0..<100 {
            if state.withLock({ $0.unstoredEvents.isDisjoint(with: keys) }) { break }
            guard (try? await Task.sleep(for: .milliseconds(20))) != nil else { break }
        }
        var (new, reserved) = ([MatchedReport](), Set<EventKey>())
        for (var report, key) in zip(reports, keys) {
            report.notes = notes?[report.noteSubject] ?? []
            let record = report.record
            let isNoted = report.notes.contains {
                $0.kind.rawValue == record.kind.rawValue && $0.upstream == record.upstream
            }
            state.withLock { state in
                if state.unstoredEvents.contains(key), !reserved.contains(key) {
                    return taken.tryAgain = "an earlier request with the same event is still in progress"
                }
                defer { state.seenEvents.add(record) }
                guard !isNoted, !state.seenEvents.contains(record) else {
                    report.isDuplicate = true
                    if record.kind == .deferred { new.append(report) }
                    return taken.known += 1
                }
                state.unstoredEvents.insert(key)
                reserved.insert(key)
                new.append(report)
            }
        }
        return new
    }

    private func notifiesSender(of event: ReportedEvent, _ batch: BatchContext) -> Bool {
        event.kind == .bounced && settings.withLock { $0.taggedUpstreams.contains(batch.upstream) && $0.bounces.send }
    }

    private func bounceNotice(for report: MatchedReport, _ batch: BatchContext) -> LateBounceNotice? {
        guard notifiesSender(of: report.event, batch), !report.record.isSuperseded, let envelope = report.envelope,
            let sender = envelope.reversePath, envelope.wantsFailureNotice(for: report.record.recipient)
        else { return nil }
        var record = report.record
        if report.concernsForwardedAddress {
            record.text += " (for \(report.event.finalRecipient), to which this address forwards)".utf8
        }
        return LateBounceNotice(
            record: record, envelope: envelope, sender: sender, originalHeader: batch.originalHeader,
            bounceText: batch.bounceText)
    }

    // MARK: Kept mail

    /// Asks the owner of each message's journal to act on the report, if the message is still kept for resending.
    private func applyToKeptMail(_ reports: [MatchedReport], _ batch: BatchContext) async -> [KeptVerdict] {
        var verdicts = await applyToLocalKeptMail(reports)
        let elsewhere = reports.indices.filter { index in
            if case .askOwner = verdicts[index] { return true }
            // A node that did not send the message may have no replica of its journal.
            return verdicts[index] == .notKept && reports[index].keptRecipientIndex != nil
                && reports[index].sentDelivery?.isSentByThisNode != true
        }
        var rest = elsewhere[...]
        for part in batch.requestBatches(of: elsewhere.map { reports[$0].event }) {
            let positions = rest.prefix(part.count)
            rest = rest.dropFirst(part.count)
            var question = batch.peerRequest(.settle, part)
            for (offset, position) in positions.enumerated() {
                question.events[offset].setDeliveryIdentifiers(reports[position])
            }
            for response in await askPeers(question).byNode.values {
                for (position, verdict) in zip(positions, response.verdicts ?? [])
                where verdict.precedence > verdicts[position].precedence {
                    verdicts[position] = verdict
                }
            }
        }
        return verdicts
    }

    func applyToLocalKeptMail(_ reports: [MatchedReport]) async -> [KeptVerdict] {
        let matches = reports.map { report in
            report.keptRecipientIndex.map {
                RecipientReport(
                    report.feedbackEvent, message: report.record.message, recipient: $0,
                    journal: report.sentDelivery?.journal,
                    mayResend: report.record.arrivalChannel != "report" || report.event.tag?.recipient != nil)
            }
        }
        var verdicts = (await state.withLock { $0.gateway }?.applyToKeptMail(matches.compactMap(\.self)) ?? [])[
            ...]
        return matches.map { $0 == nil ? .notKept : verdicts.popFirst() ?? .notKept }
    }
}

extension KeptVerdict {
    /// The precedence when several nodes return a verdict. The journal owner's verdict outweighs those of the other nodes.
    fileprivate var precedence: Int {
        switch self {
        case .notKept: 0
        case .askOwner, .tryAgain: 1
        case .stands, .finished: 2
        case .resent: 3
        }
    }
}

extension FeedbackRecord {
    /// The log fields, whose keys are stable and match those of other log lines.
    fileprivate var logFields: [LogWriter.Field] {
        var fields: [LogWriter.Field] = [
            .init("id", message.description), .init("to", String(decoding: recipient, as: UTF8.self)),
            .init("upstream", upstream), .init("event", kind.rawValue), .init("by", arrivalChannel),
        ]
        if let cause { fields.append(.init("cause", cause.rawValue)) }
        if let code { fields.append(.init("code", "\(code)")) }
        if let enhanced { fields.append(.init("enhanced", enhanced.description)) }
        if !text.isEmpty { fields.append(.init("reply", String(decoding: text, as: UTF8.self))) }
        if !remoteHost.isEmpty { fields.append(.init("remote", remoteHost)) }
        return fields
    }
}
