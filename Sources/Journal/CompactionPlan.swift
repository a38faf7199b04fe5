package import Primitives

/// Why a copy cannot be compacted. It is left as it is.
package struct CompactionError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
}

/// The frames that a committed checkpoint makes unnecessary in one copy of a journal (`queue.md`, 'Compaction').
///
/// What stays is unchanged: the frames of the messages that the checkpoint lists and of their bounces, and those about the
/// journal itself. Reading them therefore gives the same queue as before, even if the checkpoint is damaged later.
package struct CompactionPlan: Sendable {
    /// In file order. They include the gaps that the copy has already.
    package private(set) var gaps: [Gap] = []

    private struct Place {
        var range: Range<UInt64>
        var epoch: UInt64
        var isKept: Bool
    }

    /// Reads and verifies the copy up to the end of the checkpoint frame.
    ///
    /// - Parameter visit: Gets each frame, and whether it concerns only messages that stay.
    package init(
        _ journal: JournalID, checkpoint: Range<UInt64>, read: (_ offset: UInt64, _ count: Int) throws -> [UInt8],
        visit: (ScannedFrame, _ isRetained: Bool) throws -> Void = { _, _ in }
    ) throws {
        var retained = try CompactionPlan.retained(by: checkpoint, of: journal, read: read)
        var places: [Place] = []
        // Indices into `places`, by the offset of the content: a message's accept follows its `body` frames.
        var bodies: [UInt64: Int] = [:]
        let scan = try scanJournal(
            journal, length: checkpoint.upperBound, afterDamage: .stop, window: 1 << 20, read: read
        ) { frame in
            let messages = frame.record.messages
            var isKept = messages.contains(where: retained.contains)
            // A kept outcome accepts its bounce, so the frames that finish the bounce have to stay too.
            if isKept, case .outcome(let outcome) = frame.record, let notice = outcome.notice {
                retained.insert(notice.id)
            }
            switch frame.record {
            case .open, .takeover, .replicas, .seal, .retire: isKept = true
            // The owner repeats the cursor directly before each checkpoint.
            case .cursor: isKept = frame.end == checkpoint.lowerBound
            case .checkpoint: isKept = frame.end == checkpoint.upperBound
            case .body: if let content = frame.content { bodies[content.lowerBound] = places.count }
            case .accept(let accept):
                guard isKept, case .pieces(_, let pieces) = accept.content else { break }
                for piece in pieces { if let index = bodies[piece.offset] { places[index].isKept = true } }
            case .unknown(let kind): throw CompactionError(description: "it has a frame of the unknown kind \(kind)")
            case .attempt, .outcome, .hold, .release, .cancel, .redirect, .abort, .gap, .position: break
            }
            places.append(Place(range: frame.offset..<frame.end, epoch: frame.header.epoch, isKept: isKept))
            try visit(frame, !messages.isEmpty && messages.allSatisfy(retained.contains))
        }
        guard scan.end == checkpoint.upperBound else {
            throw CompactionError(description: scan.damage?.description ?? "its frames end at byte \(scan.end)")
        }
        for place in places where !place.isKept { drop(place) }
    }

    private static func retained(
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

    private mutating func drop(_ place: Place) {
        if let last = gaps.last, last.range.upperBound == place.range.lowerBound, last.epoch == place.epoch,
            place.range.upperBound - last.range.lowerBound <= Gap.maximumLength
        {
            gaps[gaps.count - 1].range = last.range.lowerBound..<place.range.upperBound
        } else {
            gaps.append(Gap(place.range, epoch: place.epoch))
        }
    }
}
