internal import Crashes
internal import EventLoop
internal import FeedbackRecording
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// Sends a message's content, from memory or piece by piece from disk, and the final dot once the node permits it.
extension UpstreamConnection {
    private static let chunkSize = 256 << 10
    private static let maximumCoalescedContentSize = 16 << 10

    /// The header field that lets the upstream's feedback events identify the message; empty if none is needed.
    func feedbackHeader(of transaction: Transaction) -> [UInt8] {
        guard let feedback = route.upstream.feedback else { return [] }
        return Array((feedback.form.messageIDHeader(naming: transaction.message) ?? "").utf8)
    }

    func sendContent(_ transaction: UInt64, waitsForDisk: Bool = true) {
        guard let index = transactionIndex(transaction), let connection else { return }
        let mark = Activity.begin("delivery", of: assignedTransactions[index].transaction.message)
        defer { mark.end() }
        let content = assignedTransactions[index].transaction.content
        // The final dot must wait for the attempt's commit. Delay short content too, to send it in one write with the dot.
        assignedTransactions[index].isContentAwaitingCommit =
            waitsForDisk && !assignedTransactions[index].isAttemptCommitted
            && content.byteCount <= UpstreamConnection.maximumCoalescedContentSize
            && content.isInMemory
        if assignedTransactions[index].isContentAwaitingCommit { return }
        let outgoing = OutgoingContent(
            isSevenBit: assignedTransactions[index].transaction.request.needsSevenBit(for: session.capabilities),
            isChunked: session.sendsChunks,
            under: feedbackHeader(of: assignedTransactions[index].transaction), editor: headerEditor)
        guard content.isInMemory else {
            let scope = ActivityScope(Activity.current)
            deliveries.host.loop.spawnLocal {
                await scope.run { await self.streamContent(transaction, content, outgoing, connection) }
            }
            return
        }
        for run in content.byteRanges {
            if let slice = content.cachedBytes(run) { outgoing.write(slice, to: connection) }
        }
        markContentSent(transaction, outgoing, connection)
    }

    private func markContentSent(_ transaction: UInt64, _ outgoing: OutgoingContent, _ connection: Connection) {
        guard let index = transactionIndex(transaction) else { return }
        outgoing.finish(on: connection)
        assignedTransactions[index].isContentSent = true
        dialogueRecorder.annotate("the message")
        handle(.contentSent(transaction, chunks: outgoing.chunkCount))
        sendFinalDotIfPermitted(transaction)
    }

    /// Once the attempt is committed and the content is sent, asks the node for permission to write the final dot.
    func sendFinalDotIfPermitted(_ transaction: UInt64) {
        guard let index = transactionIndex(transaction), assignedTransactions[index].isAttemptCommitted,
            assignedTransactions[index].isContentSent
        else { return }
        let isPermitted = observer != nil || deliveries.host.permitsFinalDot(transaction)
        handle(isPermitted ? .permitFinalDot(transaction) : .refuseFinalDot(transaction))
    }

    /// Streams content from disk, with at most one piece in memory besides the connection's output queue.
    private func streamContent(
        _ transaction: UInt64, _ content: ContentReference, _ outgoing: OutgoingContent, _ connection: Connection
    ) async {
        await deliveries.host.waitUntilWritten(content)
        guard transactionIndex(transaction) != nil else { return }
        for run in content.byteRanges {
            if let slice = content.cachedBytes(run) {
                outgoing.write(slice, to: connection)
                continue
            }
            var done = 0
            while done < Int(run.byteCount), transactionIndex(transaction) != nil {
                let count = min(UpstreamConnection.chunkSize, Int(run.byteCount) - done)
                let offset = run.offset + UInt64(done)
                let files = deliveries.files
                let piece = await deliveries.readerThread.run { files.read(content.journal, at: offset, count: count) }
                guard transactionIndex(transaction) != nil else { return }
                guard case .success(let piece) = piece else {
                    if case .failure(let error) = piece, let index = transactionIndex(transaction) {
                        let message = assignedTransactions[index].transaction.message
                        report(.unreadable(content.journal, message, reason: error.description))
                    }
                    // Closing the connection is the only way to abort a partly sent message.
                    return handle(.refuseFinalDot(transaction))
                }
                outgoing.write(piece[...], to: connection)
                done += count
                guard await flushOutput(connection) else { return }
            }
        }
        markContentSent(transaction, outgoing, connection)
    }

    /// Waits for the output to drain. Returns false after a timeout or a connection error.
    private func flushOutput(_ connection: Connection) async -> Bool {
        do throws(ConnectionError) {
            try await connection.flush(deadline: Clock.instant() + route.upstream.timeouts.data)
            // The timeout restarts with each piece that the upstream accepts.
            deadline = Clock.instant() + route.upstream.timeouts.data
            report(.transactionProgressed(id))
            return true
        } catch .timedOut {
            handle(.timedOut)
        } catch {
            // If the connection is still open, `receive` reads any last reply from the upstream and then handles the close.
            if !connection.isOpen { handle(.connectionEnded(error.description)) }
        }
        return false
    }
}
