internal import EventLoop
internal import Feedback
internal import Logging
internal import MailHistory
internal import Primitives

extension FeedbackRecorder {
    /// Records reports on a transaction that had several recipients, in the log and in the message's trace. They change no
    /// recipient's state and reach no webhook, because that would blame the wrong person as often as the right one.
    func recordWithoutRecipient(
        _ events: [(event: ReportedEvent, sent: SentIndex.SentDelivery?)], _ batch: BatchContext,
        _ taken: inout RecordingResult
    ) async {
        for case (let event, let sent?) in events {
            guard let kind = MailNote.Kind(rawValue: event.kind.rawValue) else { continue }
            var note = MailNote(kind, at: event.occurredAt ?? Clock.wall(), heard: Clock.wall())
            (note.upstream, note.source, note.node) = (batch.upstream, batch.source, localNode)
            (note.code, note.text) = (event.code ?? 0, event.text)
            do throws(DatabaseError) {
                try await historyFollower.store([(MailNote.RecipientKey(sent.message, MailNote.unknownRecipient), note)]
                )
            } catch {
                log.logHistoryFailure(error)
            }
            log.log(
                "feedback-unattributed", .info,
                [
                    .init("id", "\(sent.message)"), .init("upstream", batch.upstream),
                    .init("type", event.kind.rawValue),
                    .init("reply", event.text),
                ])
            countEvent("unattributed", at: batch.upstream)
            monitor.recordReport(by: batch.upstream, isDelivery: event.kind == .delivered)
            taken.new += 1
        }
    }
}
