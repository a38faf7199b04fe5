package import Primitives

/// Why a replica of a journal cannot be compacted. The replica is left unchanged.
package struct CompactionError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
}

/// Determines which frames a journal replica may drop, given a committed checkpoint (`queue.md`, 'Compaction').
///
/// Frames are kept unchanged if they concern a message that the checkpoint lists, its bounces, or the journal itself.
/// Replaying them therefore gives the same queue as before, even if the checkpoint is damaged later.
package struct CompactionPlan: Sendable {
    /// The ranges to drop, in file order, including the gaps that the replica already has.
    package private(set) var gaps: [CompactionGap] = []

    private struct PlannedFrame {
        var range: Range<UInt64>
        var epoch: UInt64
        var isKept: Bool
    }

    /// Finds the ranges to drop, by reading and verifying the replica up to the end of the checkpoint frame.
    ///
    /// - Parameter visit: Called for each frame. `isRetained` is true if the frame concerns at least one message, and each of
    ///   them is listed in the checkpoint or is a bounce of a listed message.
    package init(
        _ journal: JournalID, checkpoint: Range<UInt64>, read: (_ offset: UInt64, _ count: Int) throws -> [UInt8],
        visit: (ScannedFrame, _ isRetained: Bool) throws -> Void = { _, _ in }
    ) throws {
        var retained = try CompactionPlan.messagesRetained(by: checkpoint, of: journal, read: read)
        var places: [PlannedFrame] = []
        // Each `body` frame's index in `places`, by content offset, so that the later `accept` frame can mark it as kept.
        var bodies: [UInt64: Int] = [:]
        var lastAnswered: Int?
        let scan = try scanJournal(
            journal, length: checkpoint.upperBound, afterDamage: .stop, window: 1 << 20, read: read
        ) { frame in
            let messages = frame.record.messages
            var isKept = messages.contains(where: retained.contains)
            // An outcome frame doubles as its bounce's `accept`. If it is kept, the bounce's later frames must be kept too.
            if isKept, case .outcome(let outcome) = frame.record, let notice = outcome.notice {
                retained.insert(notice.id)
            }
            switch frame.record {
            case .open, .takeover, .replicas, .seal, .retire: isKept = true
            // The owner writes the current cursor again directly before each checkpoint, so older cursors can be dropped.
            case .cursor: isKept = frame.end == checkpoint.lowerBound
            case .answered: lastAnswered = places.count
            case .note(let note): isKept = retained.contains(note.id)
            case .checkpoint: isKept = frame.end == checkpoint.upperBound
            case .body: if let content = frame.contentRange { bodies[content.lowerBound] = places.count }
            case .accept(let accept):
                guard isKept, case .pieces(_, let pieces) = accept.content else { break }
                for piece in pieces { if let index = bodies[piece.offset] { places[index].isKept = true } }
            case .unknown(let kind): throw CompactionError(description: "it has a frame of the unknown kind \(kind)")
            case .attempt, .outcome, .hold, .release, .cancel, .redirect, .discard, .deferral, .resend, .abort, .gap,
                .position, .uncertain:
                break
            }
            places.append(PlannedFrame(range: frame.offset..<frame.end, epoch: frame.header.epoch, isKept: isKept))
            try visit(frame, !messages.isEmpty && messages.allSatisfy(retained.contains))
        }
        guard scan.intactPrefixEnd == checkpoint.upperBound else {
            throw CompactionError(
                description: scan.damage?.description ?? "its frames end at byte \(scan.intactPrefixEnd)")
        }
        if let lastAnswered, !retained.isEmpty { places[lastAnswered].isKept = true }
        for place in places where !place.isKept { drop(place) }
    }

    private static func messagesRetained(
        by checkpoint: Range<UInt64>, of journal: JournalID, read: (UInt64, Int) throws -> [UInt8]
    ) throws -> Set<MessageID> {
        var retained: Set<MessageID>?
        _ = try scanJournal(
            journal, from: checkpoint.lowerBound, length: checkpoint.upperBound, afterDamage: .stop, read: read
        ) { frame in
            if case .checkpoint(let ids) = frame.record, frame.end == checkpoint.upperBound { retained = Set(ids) }
        }
        guard let retained else {
            throw CompactionError(description: "no intact checkpoint at byte \(checkpoint.lowerBound)")
        }
        return retained
    }

    private mutating func drop(_ place: PlannedFrame) {
        if let last = gaps.last, last.range.upperBound == place.range.lowerBound, last.epoch == place.epoch,
            place.range.upperBound - last.range.lowerBound <= CompactionGap.maximumLength
        {
            gaps[gaps.count - 1].range = last.range.lowerBound..<place.range.upperBound
        } else {
            gaps.append(CompactionGap(place.range, epoch: place.epoch))
        }
    }
}
