internal import Primitives

/// Makes 7-bit what is kept in wire form, piece by piece.
package struct SevenBitContent: Sendable {
    /// What it may keep of a part to judge it by, in bytes.
    package static let window = TransferEncoder.defaultWindow

    private var encoder: TransferEncoder
    private var unstuffer = DotUnstuffer()
    private var stuffer = DotStuffer()
    /// What came out of it so far is not all 7-bit: it had bytes that could not be encoded.
    package private(set) var hasEightBit = false
    /// A header field had non-ASCII text that could not be encoded.
    package var hasInternationalizedField: Bool { encoder.hasInternationalizedField }

    /// For a server that does not offer 8BITMIME or SMTPUTF8.
    package init() { encoder = TransferEncoder(.sevenBit) }

    /// For a message that is going to be signed, whole or in pieces.
    package init(signing first: [UInt8], isWhole: Bool) {
        encoder = TransferEncoder(.signing, window: isWhole ? first.count : TransferEncoder.defaultWindow)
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

    /// What waited for more.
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
