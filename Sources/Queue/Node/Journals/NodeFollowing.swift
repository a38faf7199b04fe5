internal import Cluster
internal import Journal
internal import Primitives

/// Keeps the index up to date for journals that other nodes own, so that a takeover needs no scan (`protocol.md`, 'What
/// a replica keeps').
///
/// In two rare cases the index is rebuilt from the file: when applied frames are truncated, and when an owner loses its journal,
/// because an owner's index includes its tries in progress and its uncommitted frames.
extension Node {
    mutating func applyReplicatedFrames(_ id: JournalID, _ bytes: [UInt8], _ frames: [FrameSummary]) {
        journals.add(id)
        var range = 0..<0
        for frame in frames {
            range = range.upperBound..<range.upperBound + frame.storedLength
            guard let scanned = Frame.decodeWithoutContent(bytes, in: range, of: id, at: frame.offset) else {
                turn.emit(
                    .cluster(
                        .exitProcess("journal \(id): the frame at \(frame.offset) is complete but cannot be decoded")))
                return
            }
            if let effect = NodeEffect(reporting: scanned, of: id) { turn.emit(effect) }
            if journals.isBeingScanned(id) {
                journals[id]?.applyAfterScan(scanned)
            } else {
                fold(scanned, of: id)
            }
        }
    }

    // MARK: Rebuilding the index

    /// Removes the journal's messages from the index, and asks the host to read its file again.
    ///
    /// - Parameter end: The copy's end at this point in the effects. Frames that arrive later are applied after the
    ///   scan.
    mutating func scanAgain(_ id: JournalID, upTo end: UInt64) {
        forgetMessages(of: id)
        duplicates.forgetAccepts(of: id, beyond: end, &journals)
        guard cluster.journals[id] != nil else { return }
        journals.add(id)
        journals[id]?.forgetFrames()
        duplicates.possibleDuplicates.removeTwins(in: id)
        journals.forgetCursor(of: id)
        turn.emit(.cluster(.disk(.scan(id, scan: journals.beginScan(of: id, upTo: end), upTo: end))))
    }

    mutating func applyScannedFrames(_ id: JournalID, _ number: UInt64, _ frames: [ScannedFrame], isLast: Bool) {
        guard journals[id]?.scan?.number == number else { return }
        for frame in frames {
            fold(frame, of: id)
            journals[id]?.advanceScan(to: frame.end)
        }
        guard isLast, let scan = journals[id]?.scan else { return }
        guard scan.scannedOffset == scan.end else {
            turn.emit(
                .cluster(
                    .exitProcess("journal \(id): only \(scan.scannedOffset) of \(scan.end) bytes on disk are readable"))
            )
            return
        }
        journals[id]?.endScan()
        for frame in scan.framesReplicatedDuringScan { fold(frame, of: id) }
        // The takeover may have been committed during the scan.
        if cluster.isActiveOwner(id) { completeTakeover(id) }
    }

}
