/// The ESMTP parameters of a message's MAIL and RCPT commands.
///
/// They are stored in the journal, passed to the next server if it supports them, and used in delivery reports. Most
/// mail has none, and then nothing is stored or sent.
package struct EnvelopeOptions: Hashable, Sendable {
    /// RET: how much of the message a bounce returns (RFC 3461 §4.3).
    package enum ReturnedContent: UInt8, Hashable, Sendable { case whole = 1, header }

    /// The sender's TLS requirement for onward delivery (RFC 8689).
    package enum TLSRequirement: UInt8, Hashable, Sendable {
        /// REQUIRETLS: deliver only over verified TLS, and only to servers that also support REQUIRETLS.
        case required = 1
        /// The header field `TLS-Required: No`: ignore the TLS policies of the recipients' domains.
        case optional
    }

    /// How long to hold the message before its first delivery attempt (RFC 4865).
    package enum Hold: Hashable, Sendable {
        /// HOLDFOR, in seconds after the message was accepted.
        case interval(UInt32)
        case until(WallTime)
    }

    private struct Values: Hashable, Sendable {
        var returnedContent: ReturnedContent?
        var envelopeID: [UInt8] = []
        var tls: TLSRequirement?
        var priority: Int8?
        var hold: Hold?
        var recipients: [RecipientOptions] = []
    }

    /// Nil if no option is set.
    @BoxedOptional private var values: Values? = nil

    package init() {}

    package var isEmpty: Bool { !_values.isPresent }

    package var returnedContent: ReturnedContent? {
        get { values?.returnedContent }
        set { updateValues { $0.returnedContent = newValue } }
    }

    /// ENVID as received, in xtext encoding (RFC 3461 §4.4); empty if absent.
    package var envelopeID: [UInt8] {
        get { values?.envelopeID ?? [] }
        set { updateValues { $0.envelopeID = newValue } }
    }

    package var tls: TLSRequirement? {
        get { values?.tls }
        set { updateValues { $0.tls = newValue } }
    }

    /// MT-PRIORITY, -9 to 9 (RFC 6710); nil when none was given, which means 0.
    package var priority: Int8? {
        get { values?.priority }
        set { updateValues { $0.priority = newValue } }
    }

    package var hold: Hold? {
        get { values?.hold }
        set { updateValues { $0.hold = newValue } }
    }

    /// The options of each recipient, in order. The array ends at the last recipient that has any.
    package var recipients: [RecipientOptions] { values?.recipients ?? [] }

    private mutating func updateValues(_ body: (inout Values) -> Void) {
        // Move the values out, so that their arrays are uniquely referenced and grow without copying.
        var changed = values.take() ?? Values()
        body(&changed)
        if changed != Values() { values = changed }
    }

    /// When the hold of a message accepted at this time ends; nil if the message is not held.
    package func releaseTime(accepted: WallTime) -> WallTime? {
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
        updateValues {
            while $0.recipients.count <= index { $0.recipients.append(RecipientOptions()) }
            $0.recipients[index] = options
        }
    }

    /// A copy with the options of only the recipients at these indices, in the given order.
    package func selectingRecipients(_ indices: some Sequence<Int>) -> EnvelopeOptions {
        guard !recipients.isEmpty else { return self }
        var chosen = self
        chosen.updateValues { $0.recipients = [] }
        for (position, index) in indices.enumerated() { chosen.set(recipient(index), of: position) }
        return chosen
    }
}

/// The DSN parameters of one RCPT command (RFC 3461 §4).
package struct RecipientOptions: Hashable, Sendable {
    /// NOTIFY: the events to report to the sender. The empty set means NEVER.
    package struct Notify: OptionSet, Hashable, Sendable {
        package var rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static let success = Notify(rawValue: 1)
        package static let failure = Notify(rawValue: 2)
        package static let delay = Notify(rawValue: 4)
    }

    /// Nil if NOTIFY was absent, in which case failures and delays are reported.
    package var notify: Notify?
    /// ORCPT as received, such as `rfc822;ann+2Bx@example.com`; empty if absent.
    package var originalRecipient: [UInt8]

    package init(notify: Notify? = nil, originalRecipient: [UInt8] = []) {
        self.notify = notify
        self.originalRecipient = originalRecipient
    }

    /// Whether the sender wants a report of this event.
    package func wantsNotification(_ event: Notify) -> Bool { notify?.contains(event) ?? (event != .success) }
}
