internal import EventLoop
internal import Glibc
internal import SMTP

/// Submits one message over one connection, without TLS: the server is on this machine or its network.
enum SendmailSession {
    /// Every server must accept 100 recipients in a transaction (RFC 5321 §4.5.3.1.8).
    private static let defaultRecipientBatchSize = 100
    /// Pipelined commands are written before any reply is read, so the replies must fit into the socket's buffers.
    private static let maximumRecipientBatchSize = 1000

    /// Returns the outcomes of the recipients that were tried; throws if the session could not be opened.
    static func send(
        _ letter: SendmailSubmission, to recipients: [String], at server: HostPort, helo: String
    ) throws(ConnectionSetupFailure) -> [String: RecipientResult.Outcome] {
        let timeouts = ClientTimeouts()
        let descriptor: Int32
        do throws(BlockingConnection.ConnectError) {
            descriptor = try BlockingConnection.open(server.host, String(server.port), timeout: timeouts.connect)
        } catch {
            throw ConnectionSetupFailure(stage: .connect, text: error.text)
        }
        defer { close(descriptor) }
        var session = ClientSession(ClientSession.Configuration(helo: helo))
        var actions: [ClientSession.Action] = []
        session.start(&actions)
        var buffer = [UInt8](repeating: 0, count: 16 << 10)
        var results: [String: RecipientResult.Outcome] = [:]
        var (batch, untried, limit) = ([String](), recipients[...], defaultRecipientBatchSize)
        func nextTransaction() -> [ClientSession.Event] {
            batch = Array(untried.prefix(limit))
            untried = untried.dropFirst(limit)
            let id = UInt64(untried.startIndex)
            return batch.isEmpty ? [.quit] : [.begin(letter.request(id: id, to: batch)), .permitFinalDot(id)]
        }
        while true {
            // Handling an action may append further actions to the array.
            var position = 0
            while position < actions.count {
                var isWritten = true
                switch actions[position] {
                case .write(let bytes): isWritten = BlockingConnection.send(bytes, on: descriptor)
                case .ready(let offers):
                    limit = min(offers.recipientLimit ?? defaultRecipientBatchSize, maximumRecipientBatchSize)
                    for event in nextTransaction() { session.handle(event, &actions) }
                case .sendContent(let id):
                    isWritten = BlockingConnection.send(letter.content, on: descriptor)
                    if isWritten { session.handle(.contentSent(id), &actions) }
                case .writeDot: isWritten = BlockingConnection.send(session.endOfContent, on: descriptor)
                case .wait(let deadline):
                    if let limit = timeouts.limit(deadline) { BlockingConnection.setTimeout(limit, on: descriptor) }
                case .finished(let result):
                    for (address, result) in zip(batch, result.recipients) { results[address] = result.outcome }
                    guard result.connectionUsable else { return results }
                    let excess = result.recipients.count { $0.outcome == .notSent(.tooManyRecipients, $0.reply) }
                    if excess > 0 { limit = batch.count - excess }
                    for event in nextTransaction() { session.handle(event, &actions) }
                case .failed(let failure): throw failure
                case .close: return results
                // The session is configured without TLS and authentication.
                case .startTLS, .authenticate: break
                }
                if !isWritten { session.handle(.connectionEnded("the server closed the connection"), &actions) }
                position += 1
            }
            actions.removeAll(keepingCapacity: true)
            let count = read(descriptor, &buffer, buffer.count)
            if count > 0 {
                buffer.withUnsafeBytes { session.receive(UnsafeRawBufferPointer(rebasing: $0[..<count]), &actions) }
            } else if count == 0 {
                session.handle(.connectionEnded("the server closed the connection"), &actions)
            } else if errno == EAGAIN {
                session.handle(.timedOut, &actions)
            } else if errno != EINTR {
                session.handle(.connectionEnded(String(cString: strerror(errno))), &actions)
            }
        }
    }
}
