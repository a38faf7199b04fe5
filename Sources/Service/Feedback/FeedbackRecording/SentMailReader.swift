internal import Crashes
internal import DataDirectory
internal import Feedback
internal import HistoryRecording
internal import Journal
internal import Logging
internal import MailHistory
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Synchronization

/// Blocking reads of journals and trace files, to rebuild the feedback index after a restart and to find senders.
struct SentMailReader: Sendable {
    struct Envelope: Sendable {
        var acceptedAt: WallTime
        var reversePath: Address?
        var recipients: [[UInt8]]
        var messageIDField: [UInt8]
        var options: EnvelopeOptions
        var user = ""
        var isListMail = false
        fileprivate let suppressesBounces: Bool
        fileprivate let recipientIndices: [String: Int]
    }

    let directory: DataDirectory
    let index: TraceIndex
    let quarantine: QuarantinedItems
    let log: LogWriter

    /// Finds a message's envelope in its journal, or in all journals if `journal` is nil.
    func envelope(of message: MessageID, in journal: JournalID?) -> Envelope? {
        for (id, path) in files().reversed() where journal == nil || id == journal {
            // Ids are ordered by time, and a journal that was opened after the message was accepted cannot contain it.
            if journal == nil, id.ulid > message.ulid { continue }
            var found: Envelope?
            scan(id, path, for: message) { frame in
                switch frame.record {
                case .accept(let record) where record.id == message: found = Envelope(record)
                case .outcome(let record):
                    if let notice = record.notice, notice.id == message { found = Envelope(notice) }
                default: break
                }
                return found == nil
            }
            if let found { return found }
        }
        return nil
    }

    /// Visits each delivery to these upstreams after `since`, in journal order.
    func forEachDelivery(
        at upstreams: Set<String>, since: WallTime, isOver: () -> Bool,
        _ visit: (
            SentIndex.SentDelivery, _ recipient: [UInt8], OutcomeRecord, Journal.RecipientResult, _ messageID: [UInt8]
        ) ->
            Void
    ) {
        for (id, path) in files() {
            guard !isOver() else { return }
            var writer = ""
            var messages:
                [MessageID: (
                    recipients: [[UInt8]], messageID: [UInt8], user: String, client: String, categories: MailCategories
                )] = [:]
            scan(id, path) { frame in
                switch frame.record {
                case .open(let record): writer = record.origin.node
                case .takeover(let record): writer = record.owner.node
                case .accept(let record):
                    messages[record.id] = (
                        record.recipients, record.messageIDField, record.user, record.clientAddress, record.categories
                    )
                case .outcome(let record):
                    if let notice = record.notice {
                        messages[notice.id] = (notice.recipients, [], "", Node.systemActorName, MailCategories())
                    }
                    guard record.time > since, upstreams.contains(record.upstream),
                        let message = messages[record.message]
                    else { return true }
                    for result in record.results where result.status == .delivered {
                        guard Int(result.recipientIndex) < message.recipients.count else { continue }
                        var sent = SentIndex.SentDelivery(
                            message: record.message, journal: id, recipient: Int(result.recipientIndex),
                            at: record.time,
                            isSentByThisNode: writer == directory.replica.node, user: message.user)
                        sent.client = message.client
                        sent.categories = message.categories
                        visit(sent, message.recipients[sent.recipient], record, result, message.messageID)
                    }
                default: break
                }
                return true
            }
        }
    }

    private func files() -> [(JournalID, String)] {
        do {
            return try index.files().flatMap { journal, paths in paths.map { (journal, $0) } }
        } catch {
            log.logHistoryFailure(error)
            return []
        }
    }

    private struct StopScanning: Error {}

    /// - Parameter message: If set, most frames of other messages are skipped.
    private func scan(
        _ journal: JournalID, _ path: String, for message: MessageID? = nil, _ visit: (ScannedFrame) -> Bool
    ) {
        func visitOrStop(_ frame: ScannedFrame) throws {
            if quarantine.runUnlessQuarantined(frame.record.message, stage: "history", { visit(frame) }) == false {
                throw StopScanning()
            }
        }
        do {
            // A journal that was retired after it was listed has a trace file by now.
            for path in [path, "\(directory.historyPath)/\(journal).journal"] {
                if let message {
                    if try index.scan(for: [message], in: path, of: journal, visitOrStop) { return }
                } else if let file = try TraceFiles.open(path) {
                    return try scanTraceFrames(of: journal, in: file, visitOrStop)
                }
            }
        } catch {
            if !(error is StopScanning) { log.logHistoryFailure(error) }
        }
    }
}

extension SentMailReader.Envelope {
    init(_ record: AcceptRecord) {
        acceptedAt = record.time
        reversePath = record.reversePath.flatMap { Erasures.hasErasureMarker($0) ? nil : Address(parsed: $0) }
        recipients = record.recipients
        messageIDField = record.messageIDField
        options = record.options
        user = record.user
        isListMail = record.unsubscribeScope != nil
        suppressesBounces = StoredField.silent.occurs(in: record.headerFields)
        recipientIndices = Dictionary(recipients.enumerated().map { (canonicalAddress($1), $0) }, uniquingKeysWith: min)
    }

    /// Whether the sender wants a failure notice for this recipient, or for any recipient if this one is unknown.
    func wantsFailureNotice(for recipient: [UInt8]) -> Bool {
        guard !suppressesBounces else { return false }
        return (index(of: recipient).map { [$0] } ?? Array(recipients.indices))
            .contains { options.recipient($0).wantsNotification(.failure) }
    }

    func options(of recipient: [UInt8]) -> RecipientOptions {
        index(of: recipient).map { options.recipient($0) } ?? RecipientOptions()
    }

    func index(of recipient: [UInt8]) -> Int? { recipientIndices[canonicalAddress(recipient)] }
}
