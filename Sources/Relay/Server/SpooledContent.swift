internal import SMTP

/// The dot-stuffed content of one arriving message: its start in the spool, if it is large, and the rest in memory.
struct SpooledContent: Sendable {
    var extents: [ContentSpool.Extent] = []
    var tail: [UInt8] = []
    /// Content is missing, so the message must be rejected.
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

    /// The repaired message. Blocks if there are extents, which the caller still has to release.
    ///
    /// The result passes through a strict collector, so a fault in the repair causes a rejection and never invalid output.
    func repaired(
        _ framing: ContentFraming, _ defaults: MessageRepair.Defaults, headerFields: [[UInt8]], spool: ContentSpool
    ) -> (SpooledContent, ContentSummary) {
        var message: [UInt8] = []
        message.reserveCapacity(extents.reduce(tail.count) { $0 + $1.count })
        do throws(FileError) {
            for extent in extents { message += try spool.read(extent) }
        } catch {
            return (SpooledContent(failure: error), ContentSummary())
        }
        message += tail
        framing.unstuff(&message)
        var result = SpooledContent()
        // The size limit applies to what the client sent.
        var collector = ContentCollector(maximumSize: .max, headerFields: headerFields)
        MessageRepair.repair(message, defaults: defaults) { piece in
            piece.withUnsafeBytes { collector.feed(chunk: $0, into: &result.tail) }
            if !extents.isEmpty, result.tail.count > ArrivingMessage.spoolThreshold { result.spill(to: spool) }
        }
        collector.finish(into: &result.tail)
        return (result, collector.result)
    }
}
