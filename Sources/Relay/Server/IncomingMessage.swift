internal import EventLoop
internal import Journal
internal import Node
internal import Primitives
internal import SMTP

/// A message that has come whole, in whatever way: counted for its user, signed, and handed to the node.
struct IncomingMessage {
    private let submission: Submission
    @Rare private var digest: MessageDigest?
    private let login: String?

    /// - Parameters:
    ///   - prefix: `Received`, and what the message lacks.
    ///   - digest: What DKIM signs of the content; nil when nothing is signed.
    ///   - user: Who authenticated; empty for nobody.
    ///   - login: A name in the users' file, whose limits it counts for.
    init(
        id: MessageID, envelope: Envelope, content: Submission.Content, prefix: [UInt8] = [],
        summary: borrowing ContentSummary,
        digest: MessageDigest? = nil, fingerprint: Fingerprint? = nil, client: String, helo: [UInt8] = [],
        tls: String = "", user: String = "", login: String? = nil
    ) {
        submission = Submission(
            id: id, envelope: envelope, prefix: prefix, content: content, size: summary.size,
            hasEightBit: summary.hasEightBit,
            messageIDField: summary.messageID, headerFields: summary.headerFields, fingerprint: fingerprint,
            clientAddress: client, helo: helo, user: user, tls: tls)
        self.login = login
        _digest = Rare(wrappedValue: digest)
    }

    /// Returns once it is committed or refused.
    ///
    /// - Parameter connection: Of a client that may hang up before it hears the answer.
    func submit(to host: NodeHost, at time: WallTime, from connection: Connection? = nil) async -> SubmissionAnswer {
        if let login, let answer = await countAnswer(for: login, host) {
            host.abort(submission.content)
            return answer
        }
        return await host.submit(_digest.isPresent ? signed(by: host.signer, at: time) : submission, from: connection)
    }

    private func signed(by signer: Signer, at time: WallTime) async -> Submission {
        guard let digest else { return submission }
        return submission.replacing(prefix: await signer.signed(submission.prefix, digest, submission.id, at: time))
    }

    /// Counts it for its user; the answer, if there is one already.
    private func countAnswer(for login: String, _ host: NodeHost) async -> SubmissionAnswer? {
        guard let logins = host.logins else { return nil }
        if logins.isLimited(login), let fingerprint = submission.fingerprint,
            let first = await host.first(
                of: fingerprint, submission.envelope, user: submission.user, client: submission.clientAddress)
        {
            return .queued(first)
        }
        return await logins.count(login, recipients: submission.envelope.recipients.count).map { .refused($0) }
    }
}

extension NodeHost {
    /// The message that was taken when the same one came before, and whose answer may have been lost. It was counted then: once is
    /// enough.
    ///
    /// The node is handed all but the content. It answers a message that it knows without looking at that, and refuses any other.
    func first(
        of fingerprint: Fingerprint, _ envelope: Envelope, user: String, client: String
    ) async -> MessageID? {
        // Streams are numbered from 1.
        let submission = Submission(
            id: allotMessageID(), envelope: envelope, prefix: [], content: .streamed(StreamID(0)), size: 0,
            hasEightBit: false, fingerprint: fingerprint, clientAddress: client, user: user)
        guard case .queued(let first) = await submit(submission) else { return nil }
        return first
    }

    /// Gives up what is on the disk already of a message that is not taken.
    func abort(_ content: Submission.Content) {
        if case .streamed(let stream) = content { abortStream(stream) }
    }
}
