internal import EventLoop
internal import SMTP

/// Writes a message to an upstream. If necessary, it edits the header, converts to 7 bits and splits into BDAT chunks.
final class OutgoingContent {
    private var editor: HeaderEditor?
    private var sevenBit: SevenBitContent?
    private var chunks: ChunkWriter?

    /// Header fields to write before the stored content.
    private var head: [UInt8]

    init(isSevenBit: Bool, isChunked: Bool, under head: [UInt8], editor: HeaderEditor?) {
        self.head = head
        self.editor = editor
        if isSevenBit { sevenBit = SevenBitContent() }
        if isChunked { chunks = ChunkWriter() }
    }

    var chunkCount: Int { chunks?.count ?? 0 }

    func write(_ piece: ArraySlice<UInt8>, to connection: Connection) {
        if !head.isEmpty {
            let first = head[...]
            head = []
            write(first, to: connection)
        }
        let piece = editor?.append(piece) ?? piece
        send(sevenBit?.append(piece)[...] ?? piece, to: connection)
    }

    /// Writes what the editor and the 7-bit conversion still buffer. Call it after the last piece.
    func finish(on connection: Connection) {
        if let rest = editor?.finish() { write(rest, to: connection) }
        if let rest = sevenBit?.finish() { send(rest[...], to: connection) }
    }

    private func send(_ piece: ArraySlice<UInt8>, to connection: Connection) {
        if let chunk = chunks?.chunk(piece) { connection.write(chunk) } else { connection.write(piece) }
    }
}
