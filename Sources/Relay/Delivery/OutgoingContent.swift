internal import EventLoop
internal import SMTP

/// Content on its way to an upstream, in the form that this one takes: most often that which it has already.
final class OutgoingContent {
    private var sevenBit: SevenBitContent?
    private var chunks: ChunkWriter?

    /// What stands above the content as it was accepted.
    private var head: [UInt8]

    init(isSevenBit: Bool, isChunked: Bool, under head: [UInt8]) {
        self.head = head
        if isSevenBit { sevenBit = SevenBitContent() }
        if isChunked { chunks = ChunkWriter() }
    }

    /// So many chunks were written.
    var chunkCount: Int { chunks?.count ?? 0 }

    func write(_ piece: ArraySlice<UInt8>, to connection: Connection) {
        if !head.isEmpty {
            let first = head[...]
            head = []
            write(first, to: connection)
        }
        send(sevenBit?.append(piece)[...] ?? piece, to: connection)
    }

    /// All of it was written, but for what waited for more.
    func finish(on connection: Connection) {
        if let rest = sevenBit?.finish() { send(rest[...], to: connection) }
    }

    private func send(_ piece: ArraySlice<UInt8>, to connection: Connection) {
        if let chunk = chunks?.chunk(piece) { connection.write(chunk) } else { connection.write(piece) }
    }
}
