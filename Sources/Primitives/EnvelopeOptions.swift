/// What a client asked of the relay with its envelope, beyond who gets the message: parameters of MAIL and RCPT.
///
/// They travel with the message: through the journal, to the next server if that knows them, and into reports. Most mail asks
/// for nothing, and then nothing of this is written or sent.
package struct EnvelopeOptions: Hashable, Sendable {
    /// RET: what a report of failure returns of the message (RFC 3461 §4.3).
    package enum Returned: UInt8, Hashable, Sendable { case whole = 1, header }

    /// What the sender wants of the ways that the message takes from here (RFC 8689).
    package enum TLS: UInt8, Hashable, Sendable {
        /// REQUIRETLS: only over verified TLS, and only to servers that promise the same.
        case required = 1
        /// `TLS-Required: No` in its header: what its recipients' domains demand of TLS is to be ignored.
        case optional
    }

    /// How long it is kept before its first try (RFC 4865).
    package enum Hold: Hashable, Sendable {
        /// HOLDFOR, in seconds from its acceptance.
        case interval(UInt32)
        case until(WallTime)
    }

    private struct Values: Hashable, Sendable {
        var returned: Returned?
        var envelopeID: [UInt8] = []
        var tls: TLS?
        var priority: Int8?
        var hold: Hold?
        var recipients: [RecipientOptions] = []
    }

    /// Nil when nothing is asked for.
    @Rare private var values: Values? = nil

    package init() {}

    package var isEmpty: Bool { !_values.isPresent }

    package var returned: Returned? {
        get { values?.returned }
        set { change { $0.returned = newValue } }
    }

    /// ENVID in xtext, as it came (RFC 3461 §4.4); empty for none.
    package var envelopeID: [UInt8] {
        get { values?.envelopeID ?? [] }
        set { change { $0.envelopeID = newValue } }
    }

    package var tls: TLS? {
        get { values?.tls }
        set { change { $0.tls = newValue } }
    }

    /// MT-PRIORITY, -9 to 9 (RFC 6710); nil when none was given, which means 0.
    package var priority: Int8? {
        get { values?.priority }
        set { change { $0.priority = newValue } }
    }

    package var hold: Hold? {
        get { values?.hold }
        set { change { $0.hold = newValue } }
    }

    /// In the order of the recipients, up to the last one of whom something was said.
    package var recipients: [RecipientOptions] { values?.recipients ?? [] }

    private mutating func change(_ body: (inout Values) -> Void) {
        // Taken out, so that its arrays have one owner while they grow.
        var changed = values.take() ?? Values()
        body(&changed)
        if changed != Values() { values = changed }
    }

    /// When a message that was accepted then may go; nil: at once.
    package func release(accepted: WallTime) -> WallTime? {
        switch hold {
        case .interval(let seconds): accepted + .seconds(Int64(seconds))
        case .until(let time): max(time, accepted)
        case nil: nil
        }
    }

    package func recipient(_ index: Int) -> RecipientOptions {
        index < recipients.count ? recipients[index] : RecipientOptions()
    }

    package mutating func set(_ options: RecipientOptions, of index: Int) {
        guard options != RecipientOptions() || index < recipients.count else { return }
        change {
            while $0.recipients.count <= index { $0.recipients.append(RecipientOptions()) }
            $0.recipients[index] = options
        }
    }

    /// The same for some of the recipients, in this order.
    package func choosing(_ indices: some Sequence<Int>) -> EnvelopeOptions {
        guard !recipients.isEmpty else { return self }
        var chosen = self
        chosen.change { $0.recipients = [] }
        for (position, index) in indices.enumerated() { chosen.set(recipient(index), of: position) }
        return chosen
    }
}

/// What RCPT asked for (RFC 3461 §4).
package struct RecipientOptions: Hashable, Sendable {
    /// NOTIFY: the events that the sender wants to hear of. Empty is NEVER.
    package struct Notify: OptionSet, Hashable, Sendable {
        package var rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static let success = Notify(rawValue: 1)
        package static let failure = Notify(rawValue: 2)
        package static let delay = Notify(rawValue: 4)
    }

    /// Nil when it was not given: failures and delays are told.
    package var notify: Notify?
    /// ORCPT as it came, `rfc822;ann+2Bx@example.com`; empty for none.
    package var originalRecipient: [UInt8]

    package init(notify: Notify? = nil, originalRecipient: [UInt8] = []) {
        self.notify = notify
        self.originalRecipient = originalRecipient
    }

    /// Whether the sender is to hear of this event.
    package func wants(_ event: Notify) -> Bool { notify?.contains(event) ?? (event != .success) }
}
