internal import Crashes
package import EventLoop
package import Journal
package import Node
package import Primitives
internal import Routing
package import SMTP

/// A complete message in the last steps of the pipeline: it is readdressed, counted against its user's quota, signed and enqueued.
package struct PendingSubmission {
    /// Decides which of the `recipients` settings apply.
    package enum Origin { case client, report, `import` }

    private let origin: Origin
    private let submission: Submission
    @BoxedOptional private var dkimDigest: DKIMSigningInput?
    private let quota: Quota?

    /// - Parameters:
    ///   - prefix: The `Received` field, and any missing fields that were added.
    ///   - digest: The content's DKIM digest; nil if it is not to be signed.
    ///   - user: The authenticated user, or empty.
    ///   - quota: Nil if the user has no limits, or the message is already counted.
    package init(
        id: MessageID, envelope: Envelope, content: Submission.Content, prefix: [UInt8] = [],
        summary: borrowing ContentSummary,
        digest: DKIMSigningInput? = nil, fingerprint: MessageFingerprint? = nil, client: String, helo: [UInt8] = [],
        tls: String = "", user: String = "", quota: Quota? = nil, suppressedRecipients: [Address: Reply]? = nil,
        holds: Submission.Holds? = nil, requestPart: LoopDetectionContext? = nil, origin: Origin = .client
    ) {
        submission = Submission(
            id: id, envelope: envelope, addedHeaders: prefix, content: content, size: summary.size,
            hasEightBit: summary.hasEightBit,
            messageIDField: summary.messageID, headerFields: summary.headerFields, fingerprint: fingerprint,
            clientAddress: client, helo: helo, user: user, tls: tls, fromAddressHash: summary.authorHash,
            suppressedRecipients: suppressedRecipients, holds: holds, requestPart: requestPart)
        self.quota = quota
        self.origin = origin
        _dkimDigest = BoxedOptional(wrappedValue: digest)
    }

    /// Returns once the message is committed or rejected.
    ///
    /// - Parameter connection: The client's connection, which is watched for a disconnect before the reply.
    package func submit(
        to pipeline: Pipeline, at time: WallTime, from connection: Connection? = nil
    ) async -> SubmissionAnswer {
        let node = pipeline.node
        injectTrap(at: "acceptance", ifNamedIn: submission.envelope.recipients.map(\.bytes))
        var submission = submission
        if pipeline.hasRecipientPolicy {
            do {
                submission = try await pipeline.readdressed(submission, from: origin)
            } catch {
                node.abort(submission.content)
                return .refused(error.reply)
            }
        }
        if let quota, let answer = await charge(quota, on: node) {
            node.abort(submission.content)
            return answer
        }
        return await node.submit(
            _dkimDigest.isPresent ? signed(submission, by: pipeline.signer, at: time) : submission, from: connection)
    }

    /// Applies the recipient policy as `submit` does, but does not charge a quota, sign or enqueue the message.
    func prepared(in pipeline: Pipeline) async throws(RecipientPolicy.Refusal) -> Submission {
        pipeline.hasRecipientPolicy ? try await pipeline.readdressed(submission, from: origin) : submission
    }

    private func signed(_ submission: Submission, by signer: DKIMSigner, at time: WallTime) async -> Submission {
        guard let dkimDigest else { return submission }
        return submission.replacing(
            prefix: await signer.prependingSignatures(submission.addedHeaders, dkimDigest, submission.id, at: time))
    }

    /// Returns the final answer if the message is a retry, which is not counted again, or exceeds the quota.
    private func charge(_ quota: Quota, on node: any NodeGateway) async -> SubmissionAnswer? {
        if let fingerprint = submission.fingerprint,
            let original = await node.originalMessageID(
                of: fingerprint, submission.envelope, user: submission.user, client: submission.clientAddress)
        {
            return .queued(original)
        }
        return await quota.charge(recipients: submission.envelope.recipients.count, on: node).map { .refused($0) }
    }
}

extension NodeGateway {
    /// The id of the already accepted message with this fingerprint; nil if the message is not a retry.
    ///
    /// The lookup is a submission without content. The node answers a retry without reading its content, and rejects any other such
    /// submission.
    func originalMessageID(of fingerprint: MessageFingerprint, _ envelope: Envelope, user: String, client: String) async
        -> MessageID?
    {
        // Stream 0 never exists, so the node cannot accept this as a new message.
        let submission = Submission(
            id: allotMessageID(), envelope: envelope, addedHeaders: [], content: .streamed(StreamID(0)), size: 0,
            hasEightBit: false, fingerprint: fingerprint, clientAddress: client, user: user)
        guard case .queued(let id) = await submit(submission, from: nil) else { return nil }
        return id
    }

    /// Discards what was already written of a message that is not accepted.
    func abort(_ content: Submission.Content) {
        if case .streamed(let stream) = content { abortStream(stream) }
    }
}

extension ContentSummary {
    /// Records the `Message-ID` that a message without one receives, so that searches find it.
    package mutating func assignMissingMessageID(by trace: ReceivedField) {
        if !hasMessageID { messageID = trace.messageID(of: MessageID(trace.id)) }
    }
}

extension ReceivedField {
    /// The generated Message-ID, as `appendGeneratedFields` writes it.
    func messageID(of id: MessageID) -> [UInt8] {
        Array("<\(id)@".utf8) + messageIDDomain.map { $0 < 0x80 ? $0 : 0x5f } + [0x3e]
    }
}
