internal import Node
internal import NodeServices
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission
internal import Synchronization

/// A test message is checked, rewritten, signed and routed like the mail of a local client without a login. Its text is
/// fixed, because an operator may choose any sender.
extension AdminAPI {
    func sendTestMessage(_ request: RoutedRequest, _ body: TestMessageRequest) async throws(ServiceError)
        -> TestMessageAnswer
    {
        let answer = try await queueTestMessage(body, mayForward: !hasLocalScope(request))
        await audit(.init(answer.id, count: 1), request)
        return answer
    }

    private func queueTestMessage(_ body: TestMessageRequest, mayForward: Bool) async throws(ServiceError)
        -> TestMessageAnswer
    {
        let (sender, recipient) = (try Self.parseAddress(body.from, "from"), try Self.parseAddress(body.to, "to"))
        let mail = RequestedMail(testFrom: sender, to: recipient, at: await services.state.time())
        switch await services.process.pipeline.submit(mail).answer {
        case .queued(let id): return TestMessageAnswer(id: id.description)
        case .refused(let reply):
            // A drained node still serves the dashboard.
            for node in await services.otherNodes() where reply.isTransient && mayForward {
                let answer = await services.callPeer(
                    Endpoints.sendTestMessage, body, on: node.name, timeout: PeerTimeout.listing)
                if let answer { return answer }
            }
            throw ServiceError("the message was refused: \(reply)", reply.isTransient ? .unavailable : .conflict)
        }
    }

    private static func parseAddress(_ text: String?, _ field: String) throws(ServiceError) -> Address {
        guard let text else { throw ServiceError("\(field): expected an address such as ann@example.net") }
        return Address(parsed: Array(try Parse.mailbox(text, field).utf8))
    }
}

extension RequestedMail {
    fileprivate init(testFrom sender: Address, to recipient: Address, at now: WallTime) {
        let lines = [
            "From: <\(sender)>", "To: <\(recipient)>", "Subject: Test message from Baton", "Date: \(now.rfc5322)",
            "Auto-Submitted: auto-generated", "MIME-Version: 1.0", "Content-Type: text/plain; charset=utf-8", "",
            "An operator sent this message to test the mail relay. It needs no reply.", "",
        ]
        let content = Array(lines.joined(separator: "\r\n").utf8)
        let unread = Mutex<[UInt8]?>(content)
        self.init(
            Envelope(reversePath: sender, recipients: [recipient], body: .sevenBit),
            key: SendingKey(name: "", secret: "", accessKeyID: nil, senders: ["*"], by: "", at: now),
            originators: Originators(ofStuffed: content), client: "127.0.0.1", retryIdentity: .digest(randomBytes(16)),
            nextChunk: { unread.withLock { $0.take() } })
        needsUnsuppressedRecipient = true
    }
}
