internal import Primitives

/// Converts a message in wire form to 7 bits, piece by piece.
package struct SevenBitConverter: Sendable {
    /// How many bytes of a part may be buffered to decide whether the part must be encoded.
    package static let lookaheadSize = TransferEncoder.defaultLookaheadSize

    private var encoder: TransferEncoder
    private var unstuffer = DotUnstuffer()
    private var stuffer = DotStuffer()
    /// The output so far has 8-bit bytes that could not be encoded.
    package private(set) var hasEightBit = false
    /// A header field had non-ASCII text that could not be encoded.
    package var hasInternationalizedField: Bool { encoder.hasInternationalizedField }

    /// For a server that does not offer 8BITMIME or SMTPUTF8.
    package init() { encoder = TransferEncoder(.sevenBit) }

    /// For a message that will be DKIM-signed. `first` is its first piece, or the whole message if `isWhole`.
    package init(signing first: [UInt8], isWhole: Bool) {
        encoder = TransferEncoder(.signing, lookaheadSize: isWhole ? first.count : TransferEncoder.defaultLookaheadSize)
    }

    package mutating func append(_ wire: ArraySlice<UInt8>) -> [UInt8] {
        var plain: [UInt8] = []
        plain.reserveCapacity(wire.count)
        wire.withUnsafeBytes { unstuffer.append($0, to: &plain) }
        var encoded: [UInt8] = []
        encoded.reserveCapacity(wire.count)
        plain.withUnsafeBytes { encoder.append($0, to: &encoded) }
        return stuffed(encoded)
    }

    /// Returns the output that was still buffered.
    package mutating func finish() -> [UInt8] {
        var rest: [UInt8] = []
        encoder.finish(&rest)
        return stuffed(rest)
    }

    private mutating func stuffed(_ encoded: [UInt8]) -> [UInt8] {
        if !hasEightBit { hasEightBit = encoded.withUnsafeBytes { !$0.isASCII } }
        var wire: [UInt8] = []
        wire.reserveCapacity(encoded.count + encoded.count / 64)
        encoded.withUnsafeBytes { stuffer.append($0, to: &wire) }
        return wire
    }
}
