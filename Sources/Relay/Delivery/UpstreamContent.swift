internal import EventLoop
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// A message's way out: from memory at once, from the disk piece by piece, and the dot when the node permits it.
extension UpstreamConnection {
    private static let piece = 256 << 10
    /// In bytes.
    private static let shortContent = 16 << 10

    /// By which the upstream's events name the message.
    func head(of transaction: Transaction) -> [UInt8] {
        guard let feedback = route.upstream.feedback else { return [] }
        return Array((feedback.form.field(naming: transaction.message) ?? "").utf8)
    }

    func sendContent(_ transaction: UInt64, waitsForDisk: Bool = true) {
        guard let index = index(transaction), let connection else { return }
        let content = handed[index].transaction.content
        // Its dot waits for the disk. Short content waits with it, so that both are one piece for the kernel and the upstream.
        handed[index].isContentDue =
            waitsForDisk && !handed[index].isCommitted && content.count <= UpstreamConnection.shortContent
            && content.isInMemory
        if handed[index].isContentDue { return }
        let outgoing = OutgoingContent(
            isSevenBit: handed[index].transaction.request.needsSevenBit(for: session.capabilities),
            isChunked: session.sendsChunks,
            under: head(of: handed[index].transaction))
        guard content.isInMemory else {
            deliveries.host.loop.spawnLocal {
                await self.streamContent(transaction, content, outgoing, connection)
            }
            return
        }
        for run in content.runs {
            if let slice = content.inMemory(run) { outgoing.write(slice, to: connection) }
        }
        contentSent(transaction, outgoing, connection)
    }

    private func contentSent(_ transaction: UInt64, _ outgoing: OutgoingContent, _ connection: Connection) {
        guard let index = index(transaction) else { return }
        outgoing.finish(on: connection)
        handed[index].isContentSent = true
        dialogue.note("the message")
        handle(.contentSent(transaction, chunks: outgoing.chunkCount))
        finishIfPermitted(transaction)
    }

    /// Asks the node for permission once only the dot is left to write.
    func finishIfPermitted(_ transaction: UInt64) {
        guard let index = index(transaction), handed[index].isCommitted, handed[index].isContentSent else { return }
        handle(
            deliveries.host.permitsFinalDot(transaction) ? .permitFinalDot(transaction) : .refuseFinalDot(transaction))
    }

    /// Sends what is on the disk, no more of it in memory than a piece and what the connection queues.
    private func streamContent(
        _ transaction: UInt64, _ content: ContentReference, _ outgoing: OutgoingContent, _ connection: Connection
    ) async {
        await deliveries.host.written(content)
        guard index(transaction) != nil else { return }
        for run in content.runs {
            if let slice = content.inMemory(run) {
                outgoing.write(slice, to: connection)
                continue
            }
            var done = 0
            while done < Int(run.count), index(transaction) != nil {
                let count = min(UpstreamConnection.piece, Int(run.count) - done)
                let offset = run.offset + UInt64(done)
                let files = deliveries.files
                let piece = await deliveries.reader.run { files.read(content.journal, at: offset, count: count) }
                guard index(transaction) != nil else { return }
                guard case .success(let piece) = piece else {
                    if case .failure(let error) = piece, let index = index(transaction) {
                        let message = handed[index].transaction.message
                        deliveries.host.feed(.unreadable(content.journal, message, reason: error.description))
                    }
                    // Half a message can be taken back only by dropping the connection.
                    return handle(.refuseFinalDot(transaction))
                }
                outgoing.write(piece[...], to: connection)
                done += count
                guard await flushed(connection) else { return }
            }
        }
        contentSent(transaction, outgoing, connection)
    }

    /// False when the upstream takes no more; whoever reads then learns of it too, or is told here.
    private func flushed(_ connection: Connection) async -> Bool {
        do throws(ConnectionError) {
            try await connection.flush(deadline: Clock.instant() + route.upstream.timeouts.data)
            // Each piece that is taken begins the wait for the next anew.
            deadline = Clock.instant() + route.upstream.timeouts.data
            return true
        } catch .timedOut {
            handle(.timedOut)
        } catch {
            // The upstream may have said why before it hung up: what it sent is still read.
            if !connection.isOpen { handle(.connectionEnded(error.description)) }
        }
        return false
    }
}
