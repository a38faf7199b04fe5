package import Journal
internal import Primitives

/// Removes erased addresses from the frames of one journal. The frames must be passed in order.
///
/// No frame is dropped, so the totals can still be rebuilt from the result. The data of a message's other recipients is kept, so
/// they can still be traced and their feedback matched.
package struct FrameRedaction {
    private let erasures: Erasures
    private var erasedRecipients: [MessageID: Set<UInt32>] = [:]

    package init(_ erasures: Erasures) { self.erasures = erasures }

    package mutating func redacted(_ record: Record) -> Record {
        switch record {
        case .accept(let accept): .accept(redacted(accept))
        case .outcome(let outcome): .outcome(redacted(outcome))
        case .hold(let command): .hold(redacted(command))
        case .release(let command): .release(redacted(command))
        case .cancel(let command): .cancel(redacted(command))
        case .redirect(let command, let upstream): .redirect(redacted(command), upstream: upstream)
        case .resend(let command, let upstream): .resend(redacted(resend: command), upstream: upstream)
        default: record
        }
    }

    private mutating func redacted(_ original: AcceptRecord) -> AcceptRecord {
        let time = original.id.ulid.time
        guard erasures.mayAffectMailAcceptedAt(time) else { return original }
        var accept = original
        var erased: Set<UInt32> = []
        for (index, address) in original.recipients.enumerated() {
            accept.recipients[index] = erasures.redacted(address: address, at: time)
            var options = accept.options.recipient(index)
            options.originalRecipient = erasures.redacted(options.originalRecipient, at: time)
            if Erasures.hasErasureMarker(accept.recipients[index]) {
                erased.insert(UInt32(index))
                options.originalRecipient = []
            }
            accept.options.set(options, of: index)
        }
        if !erased.isEmpty { erasedRecipients[accept.id] = erased }
        let isSenderErased = accept.reversePath.map {
            Erasures.hasErasureMarker(erasures.redacted(address: $0, at: time))
        }
        if isSenderErased == true {
            (accept.reversePath, accept.clientAddress, accept.helo) = (
                Array(Erasures.erasedTextMarker.utf8), Erasures.erasedTextMarker, []
            )
        }
        let hasOthers = erased.count < accept.recipients.count
        if isSenderErased == true || !hasOthers {
            (accept.headerFields, accept.fingerprint, accept.authorHash) = ([], nil, 0)
            accept.repeatedContentHash = 0
            accept.options.envelopeID = []
        }
        accept.messageIDField = hasOthers ? erasures.redacted(accept.messageIDField, at: time) : []
        accept.headerFields.removeAll { erasures.redacted($0, at: time).isEmpty }
        accept.options.envelopeID = erasures.redacted(accept.options.envelopeID, at: time)
        accept.user = erasures.redacted(user: accept.user, at: time)
        return accept
    }

    private mutating func redacted(_ original: OutcomeRecord) -> OutcomeRecord {
        var outcome = original
        let erased = erasedRecipients[outcome.message] ?? []
        for (index, result) in original.results.enumerated() {
            outcome.results[index].reply =
                erased.contains(result.recipientIndex)
                ? [] : erasures.redacted(result.reply, at: outcome.message.ulid.time)
        }
        if let notice = original.notice { outcome.notice = redacted(notice) }
        return outcome
    }

    /// Also clears the reason of an erased recipient's resend, because the reason is an SMTP reply that may quote the address.
    private func redacted(resend original: CommandRecord) -> CommandRecord {
        var command = redacted(original)
        if erasedRecipients[command.message]?.isDisjoint(with: command.recipientIndices) == false {
            command.reason = ""
        }
        return command
    }

    private func redacted(_ original: CommandRecord) -> CommandRecord {
        var command = original
        command.reason = erasures.redacted(command.reason, at: command.message.ulid.time)
        if erasures.hasErasedAddress(in: command.issuedBy, at: command.message.ulid.time) {
            command.issuedBy = Erasures.erasedTextMarker
        }
        return command
    }
}
