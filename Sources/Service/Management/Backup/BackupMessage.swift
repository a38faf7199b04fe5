package import FoundationEssentials
internal import Journal
package import Node
internal import NodeServices
package import Primitives

/// A queued message with its unfinished recipients.
package struct BackupMessage: Codable, Hashable, Sendable {
    struct Recipient: Codable, Hashable, Sendable {
        var address: String
        var notify: UInt8?
        var originalRecipient: Data?
        /// A position in `holdSets`; nil if the recipient is not held.
        var holdSet: Int?
    }

    /// Further sets lose their reasons, so that a message whose recipients all have different ones still fits into a request.
    private static let maximumHoldSetsWithReasons = 1000

    package var id: String
    /// Empty for the null reverse-path.
    var sender: String
    var user: String
    var recipients: [Recipient]
    /// Whether any recipient is held. Releases up to 0.5.0 saved only this.
    var wasHeld: Bool
    /// The different sets of holds that the recipients have; nil if none is held.
    private var holdSets: [[Hold]]?
    // This field and the next three have the same meaning as in `EnvelopeOptions`.
    var returned: UInt8?
    var envelopeId: Data?
    var tls: UInt8?
    var priority: Int8?
    package var sendAt: Int64?
    /// The list, tags, labels and other stored fields (`StoredField.encodeForExport`).
    var fields: [String]?
    package var content: Data

    package init(_ message: MessageStatus, _ options: EnvelopeOptions, fields: [String], content: [UInt8] = []) {
        self.fields = fields.isEmpty ? nil : fields
        id = message.id.description
        sender = message.sender == "<>" ? "" : message.sender
        user = message.user
        var setPositions: [[Hold]: Int] = [:]
        recipients = message.pendingRecipientIndices.map { index in
            var holds = message.recipients[index].holdsToSave
            if setPositions[holds] == nil, setPositions.count >= BackupMessage.maximumHoldSetsWithReasons {
                holds = holds.map { Hold($0.cause, by: $0.by, reason: "") }
            }
            if !holds.isEmpty, setPositions[holds] == nil { setPositions[holds] = setPositions.count }
            let asked = options.recipient(index)
            return Recipient(
                address: message.recipients[index].address, notify: asked.notify?.rawValue,
                originalRecipient: asked.originalRecipient.isEmpty ? nil : Data(asked.originalRecipient),
                holdSet: setPositions[holds])
        }
        wasHeld = !setPositions.isEmpty
        holdSets = wasHeld ? setPositions.sorted { $0.value < $1.value }.map(\.key) : nil
        returned = options.returnedContent?.rawValue
        envelopeId = options.envelopeID.isEmpty ? nil : Data(options.envelopeID)
        tls = options.tls?.rawValue
        priority = options.priority
        sendAt = options.releaseTime(accepted: message.accepted)?.milliseconds
        self.content = Data(content)
    }

    /// Whether the message was held, but does not say for which recipients.
    var lacksHolds: Bool { wasHeld && holdSets == nil }

    package var heldAddresses: Set<String> { Set(recipients.filter { $0.holdSet != nil }.map(\.address)) }

    /// The holds of each recipient.
    func holds() throws(ServiceError) -> [[Hold]] {
        try recipients.map { recipient throws(ServiceError) in
            guard let position = recipient.holdSet else { return [] }
            guard let holdSets, holdSets.indices.contains(position), !holdSets[position].isEmpty else {
                throw ServiceError("holdSet: expected the position of a set of holds in holdSets, got \(position)")
            }
            return holdSets[position]
        }
    }

    var options: EnvelopeOptions {
        var options = EnvelopeOptions()
        options.returnedContent = returned.flatMap(EnvelopeOptions.ReturnedContent.init)
        options.envelopeID = Array(envelopeId ?? Data())
        options.tls = tls.flatMap(EnvelopeOptions.TLSRequirement.init)
        options.priority = priority
        options.hold = sendAt.map { .until(WallTime(milliseconds: $0)) }
        for (index, recipient) in recipients.enumerated() {
            options.set(
                RecipientOptions(
                    notify: recipient.notify.map(RecipientOptions.Notify.init),
                    originalRecipient: Array(recipient.originalRecipient ?? Data())), of: index)
        }
        return options
    }
}

extension MessageStatus {
    /// The positions of the recipients that are neither finished nor cancelled.
    var pendingRecipientIndices: [Int] {
        recipients.indices.filter { !["delivered", "failed", "cancelled", "expired"].contains(recipients[$0].state) }
    }
}

extension MessageStatus.RecipientStatus {
    /// The recipient's holds, and those that its next try would add. A copy of the message has another client and journal, and its
    /// cluster may lack the rules. It also starts its tries afresh, and so might leave by another upstream than one that rejected it.
    fileprivate var holdsToSave: [Hold] {
        var saved = RecipientHolds()
        for hold in holds + stops.compactMap(\.holdForCopy) { saved.add(hold) }
        if let rejectingUpstream {
            let reason = "\(rejectingUpstream) has rejected it: \(lastReply)"
            saved.add(Hold(.message, by: CommandRecord.systemIssuer, reason: reason))
        }
        return saved.all
    }
}

extension Stop {
    fileprivate var holdForCopy: Hold? {
        switch self {
        case .pausedBroadcast(let id):
            Hold(.message, by: CommandRecord.systemIssuer, reason: "its broadcast \(id) was paused or cancelled")
        case .rule: hold
        case .hold, .notAllowed, .quarantine, .unreadable, .suppression, .unsubscription: nil
        }
    }
}
