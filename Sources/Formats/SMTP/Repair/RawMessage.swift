internal import Primitives

/// Random access to an unrepaired message that is stored in pieces. Only the most recently used piece is in memory.
package final class RawMessage {
    /// The position of each piece.
    private var pieceRanges: [Range<Int>] = []
    private let load: (Int) -> [UInt8]
    private var cachedPiece: (range: Range<Int>, bytes: [UInt8]) = (0..<0, [])

    var count: Int { pieceRanges.last?.upperBound ?? 0 }
    var indices: Range<Int> { 0..<count }

    /// - Parameter load: Returns the piece with this number, and may be called repeatedly for it. If loading fails, `load` may
    ///   return any bytes, and the caller must discard the result of the repair.
    package init(pieceCount: Int, load: @escaping (Int) -> [UInt8]) {
        self.load = load
        for number in 0..<pieceCount {
            let bytes = load(number)
            cachedPiece = (count..<count + bytes.count, bytes)
            pieceRanges.append(cachedPiece.range)
        }
    }

    package convenience init(_ bytes: [UInt8]) { self.init(pieceCount: 1) { _ in bytes } }

    /// A view of the bytes before `end`, in which each piece is replaced by `transform` of its range.
    func mapPieces(upTo end: Int, _ transform: @escaping (Range<Int>) -> [UInt8]) -> RawMessage {
        RawMessage(pieceCount: pieceRanges.count) { transform(self.pieceRanges[$0].clamped(to: 0..<end)) }
    }

    /// Nil outside the message.
    subscript(position: Int) -> UInt8? { indices.contains(position) ? piece(from: position).first : nil }

    /// The bytes in the range, clamped to the message. The slice's indices are not positions in the message.
    subscript(range: Range<Int>) -> ArraySlice<UInt8> {
        pieces(in: range.clamped(to: indices)).reduce(into: []) { if $0.isEmpty { $0 = $1 } else { $0 += $1 } }
    }

    /// The range as a sequence of slices, for ranges that may be too long to copy.
    func pieces(in range: Range<Int>) -> some Sequence<ArraySlice<UInt8>> {
        sequence(state: range) { rest -> ArraySlice<UInt8>? in
            guard !rest.isEmpty else { return nil }
            let piece = self.piece(from: rest.lowerBound).prefix(rest.count)
            rest = rest.dropFirst(piece.count)
            return piece
        }
    }

    /// The bytes from this position to the end of its piece.
    func piece(from position: Int) -> ArraySlice<UInt8> {
        if !cachedPiece.range.contains(position), indices.contains(position) {
            let number = pieceRanges.partitioningIndex { $0.upperBound > position }
            let (range, bytes) = (pieceRanges[number], load(number))
            cachedPiece = (range, bytes.count == range.count ? bytes : Array(repeating: 0, count: range.count))
        }
        return cachedPiece.bytes[(position - cachedPiece.range.lowerBound)...]
    }
}
