internal import EventLoop
internal import SMTP

/// Writes a message to an upstream. If necessary, it edits the header, converts to 7 bits and splits into BDAT chunks.
final class OutgoingContent {
    private var editor: HeaderEditor?
    private var sevenBitEncoder: SevenBitConverter?
    private var chunkWriter: ChunkWriter?

    /// Header fields to write before the stored content.
    private var headerPrefix: [UInt8]

    init(isSevenBit: Bool, isChunked: Bool, under head: [UInt8], editor: HeaderEditor?) {
        self.headerPrefix = head
        self.editor = editor
        if isSevenBit { sevenBitEncoder = SevenBitConverter() }
        if isChunked { chunkWriter = ChunkWriter() }
    }

    var chunkCount: Int { chunkWriter?.chunkCount ?? 0 }

    func write(_ piece: ArraySlice<UInt8>, to connection: Connection) {
        if !headerPrefix.isEmpty {
            let first = headerPrefix[...]
            headerPrefix = []
            write(first, to: connection)
        }
        let piece = editor?.append(piece) ?? piece
        send(sevenBitEncoder?.append(piece)[...] ?? piece, to: connection)
    }

    /// Writes what the editor and the 7-bit conversion still buffer. Call it after the last piece.
    func finish(on connection: Connection) {
        if let rest = editor?.finish() { write(rest, to: connection) }
        if let rest = sevenBitEncoder?.finish() { send(rest[...], to: connection) }
    }

    private func send(_ piece: ArraySlice<UInt8>, to connection: Connection) {
        if let chunk = chunkWriter?.chunk(piece) { connection.write(chunk) } else { connection.write(piece) }
    }
}
