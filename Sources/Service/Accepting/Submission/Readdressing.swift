internal import Configuration
internal import Journal
internal import Logging
internal import Node
internal import Primitives
internal import Routing
package import SMTP

/// Applies the `recipients` section: aliases, the allow-list, the redirect and the archive copy.
///
/// Fingerprints, quotas and the `Received` field use the client's original recipients. A retry is therefore still recognised after
/// the section has changed, and the archive address is never revealed.
extension Pipeline {
    /// At RCPT, and for each recipient of a request: the rejection, or nil.
    package func recipientPolicyRefusal(for recipient: Address) -> Reply? {
        guard hasRecipientPolicy else { return nil }
        do {
            let address = recipient.hasDomain ? recipient : Address(parsed: Array(settings.postmaster.utf8))
            return try recipientPolicy.destinations(of: address).lazy.compactMap { self.node.suspensionReply(to: $0) }
                .first
        } catch {
            return error.reply
        }
    }

    func readdressed(
        _ submission: Submission, from origin: PendingSubmission.Origin
    ) async throws(RecipientPolicy.Refusal) -> Submission {
        var envelope = submission.envelope
        switch origin {
        case .client: return try await readdressed(submission)
        case .report:
            envelope.recipients = envelope.recipients.flatMap(recipientPolicy.destinations(ofReportTo:))
            return submission.replacing(envelope, archiveStart: nil, suppressed: nil)
        case .import:
            // An import is already readdressed, but its archive copies are unmarked: recognise them at the end of the recipients.
            let start = (envelope.recipients.lastIndex { !recipientPolicy.isArchive($0) } ?? -1) + 1
            for index in envelope.recipients.indices[start...] {
                envelope.options.set(RecipientOptions(notify: []), of: index)
            }
            return submission.replacing(envelope, archiveStart: start, suppressed: nil)
        }
    }

    private func readdressed(_ submission: Submission) async throws(RecipientPolicy.Refusal) -> Submission {
        let (policy, named) = (recipientPolicy, submission.envelope.recipients)
        var suppressed = submission.suppressedRecipients ?? [:]
        let expand = { @Sendable [suppressed, original = submission.envelope] in
            Result { () throws(RecipientPolicy.Refusal) in try policy.readdressed(original) { suppressed[$0] != nil } }
        }
        // Each recipient can expand to 1,000 addresses. Expand many on a worker thread, or the node would miss heartbeats.
        var envelope = try await (named.count > 10 ? composerThread.run(expand) : expand()).get()
        // Skip an HTTP request's original recipients: their suppressions were already checked, and the request may bypass them.
        let checked = Set(submission.suppressedRecipients == nil ? [] : named)
        let unchecked = envelope.recipients.filter { !checked.contains($0) }
        let keys = unchecked.flatMap { node.suppressionKeys(of: $0) }
        let stored = keys.isEmpty ? SuppressionLookupResult() : await node.lookUpSuppressions(keys)
        let isAlert = envelope.reversePath != nil && submission.clientAddress == Node.systemActorName
        for address in unchecked {
            guard let entry = node.suppression(of: address, stored: stored), entry.isOptOut || !isAlert else {
                continue
            }
            suppressed[address] = entry.refusal(for: submission.user)
        }
        let kept = Set(envelope.recipients)
        for recipient in named where !kept.contains(recipient) {
            log.log(
                "recipient-replaced", .info,
                [.init("id", submission.id.description), .init("to", recipient.description)])
        }
        // Add the archive address after the suppression check, so that one bounce cannot stop archiving for months.
        let start = envelope.recipients.count
        policy.addArchive(to: &envelope)
        return submission.replacing(envelope, archiveStart: start, suppressed: suppressed)
    }

    /// Whether mail for this address is redirected elsewhere, so that a suppression from its own bounces must not apply.
    func isRedirected(_ address: Address) -> Bool {
        hasRecipientPolicy && (try? recipientPolicy.destinations(of: address))?.contains(address) == false
    }
}

extension Submission {
    /// - Parameter archiveStart: The position in the envelope from which recipients are archive copies.
    fileprivate func replacing(_ envelope: Envelope, archiveStart: Int?, suppressed: [Address: Reply]?) -> Submission {
        var fields = headerFields
        if let archiveStart, archiveStart < envelope.recipients.count {
            fields.append(StoredField.archive.encodedField(String(archiveStart)))
        }
        return Submission(
            id: id, envelope: envelope, addedHeaders: addedHeaders, content: content, size: size,
            hasEightBit: hasEightBit,
            messageIDField: messageIDField, headerFields: fields, fingerprint: fingerprint,
            clientAddress: clientAddress, helo: helo, user: user, tls: tls, fromAddressHash: fromAddressHash,
            suppressedRecipients: suppressed, holds: holds, requestPart: requestPart)
    }
}
