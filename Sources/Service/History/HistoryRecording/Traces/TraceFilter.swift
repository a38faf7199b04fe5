package import Crashes
package import DataDirectory
package import Journal
package import MailHistory

/// Converts one journal's frames for a trace file by removing message content and erased addresses. Pass the frames in order.
package struct TraceFilter {
    private var redaction: FrameRedaction?
    /// The journal to read subjects from; nil if they are not wanted.
    private let subjectSource: OpenJournal?
    private let quarantine: QuarantinedItems

    package init(
        erasures: Erasures? = nil, subjectsFrom source: OpenJournal? = nil, quarantine: QuarantinedItems = .init()
    ) {
        redaction = erasures.map(FrameRedaction.init)
        self.subjectSource = source
        self.quarantine = quarantine
    }

    package mutating func record(of frame: ScannedFrame) throws -> Record? {
        // Keep a quarantined message's frames, because readers track their position by frame count, but do not parse its content.
        let subject = try quarantine.runUnlessQuarantined(frame.record.message, stage: "history") {
            try subjectSource?.subject(of: frame) ?? ""
        }
        guard let record = frame.traceRecord(subject: subject ?? "") else { return nil }
        return redaction?.redacted(record) ?? record
    }
}

extension AcceptRecord {
    /// The prefix of the `headerFields` entry that holds the decoded subject in a trace file. No real field has an empty name.
    fileprivate static let subjectFieldPrefix = Array(":subject ".utf8)
}

extension ScannedFrame {
    /// The record without content; nil if a trace file keeps nothing of it.
    func traceRecord(subject: String) -> Record? {
        switch record {
        case .accept(var accept):
            if !subject.isEmpty, hasRoom(for: subject) {
                accept.headerFields.append(AcceptRecord.subjectFieldPrefix + subject.utf8)
            }
            (accept.content, accept.producerCursor) = (.inline([]), [])
            return .accept(accept)
        case .outcome(var outcome) where outcome.notice != nil:
            outcome.notice?.content = .inline([])
            return .outcome(outcome)
        // Keep an empty checkpoint, because its position affects frame numbering (`HistoryWriter.ReadPosition.advance`).
        case .checkpoint: return .checkpoint(retained: [])
        case .body, .abort, .gap, .position, .cursor, .answered, .note, .unknown: return nil
        default: return record
        }
    }

    /// Whether adding the subject keeps the frame within its size limit.
    private func hasRoom(for subject: String) -> Bool {
        // 32 bytes cover the field's tag, length and name.
        header.bodyLength - (contentRange?.count ?? 0) + subject.utf8.count + 32 <= FrameHeader.maximumAcceptBody
    }

    /// The subject of an `accept` frame in a trace file; empty if it was not kept.
    var storedSubject: String {
        guard case .accept(let accept) = record,
            let field = accept.headerFields.last(where: { $0.starts(with: AcceptRecord.subjectFieldPrefix) })
        else { return "" }
        return String(decoding: field.dropFirst(AcceptRecord.subjectFieldPrefix.count), as: UTF8.self)
    }
}
