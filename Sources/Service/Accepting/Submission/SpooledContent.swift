internal import Platform
internal import Primitives
internal import SMTP

/// The dot-stuffed content of one arriving message: its start in the spool, if it is large, and the rest in memory.
struct SpooledContent: Sendable {
    var extents: [ContentSpool.Extent] = []
    var tail: [UInt8] = []
    /// The spool error that caused content to be lost. If set, the message must be rejected.
    var failure: FileError?

    /// Moves the tail to the spool. Blocks.
    mutating func spill(to spool: ContentSpool) {
        do throws(FileError) {
            if failure == nil { try spool.write(tail, to: &extents) }
        } catch {
            failure = error
        }
        tail = []
    }

    /// The message without dot-stuffing. If it has extents in the spool, the result goes to a temporary file, and the call blocks.
    func unstuffed(from spool: ContentSpool, in directory: String) throws(FileError) -> RequestBody {
        let buffer = BodyBuffer(in: extents.isEmpty ? nil : directory, memoryLimit: 0)
        var unstuffer = DotUnstuffer()
        for number in 0...extents.count {
            var plain: [UInt8] = []
            let piece = number < extents.count ? try spool.read(extents[number]) : tail
            // The pointer does not outlive the closure.
            piece.withUnsafeBytes { unstuffer.append($0, to: &plain) }
            buffer.append(plain)
        }
        return try buffer.finish()
    }

    /// The repaired message. If it has extents in the spool, the call blocks, and the caller must still release them.
    ///
    /// The result passes through a strict collector, so a fault in the repair causes a rejection and never invalid output.
    func repaired(
        _ framing: ContentFraming, _ defaults: MessageRepair.AddressDefaults, headerFields: [[UInt8]],
        spool: ContentSpool
    ) -> (SpooledContent, ContentSummary) {
        var readFailure: FileError?
        let wire = RawMessage(pieceCount: extents.count + 1) { number in
            do throws(FileError) {
                return number < extents.count ? try spool.read(extents[number]) : tail
            } catch {
                readFailure = error
                return []
            }
        }
        var result = SpooledContent()
        // No size limit here: it applies to the message as received, not as repaired.
        var collector = ContentCollector(maximumSize: .max, headerFields: headerFields)
        MessageRepair.repair(framing.unstuffed(wire), defaults: defaults) { piece in
            piece.withUnsafeBytes { collector.feed(chunk: $0, into: &result.tail) }
            if !extents.isEmpty, result.tail.count > ArrivingMessage.spoolThreshold { result.spill(to: spool) }
        }
        collector.finish(into: &result.tail)
        result.failure = result.failure ?? readFailure
        return (result, collector.result)
    }
}
