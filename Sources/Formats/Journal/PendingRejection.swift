/// What later tries must know about a permanent rejection that has not bounced the recipient.
package struct PendingRejection: Hashable, Sendable {
    /// The only upstream that may get the recipient, because its rejection may not fail over; empty if any may.
    package var onlyUpstream = ""
    /// Whether `onlyUpstream` applies only until that upstream turns out to reject all mail.
    package var isProvisional = false
    /// The upstream whose bounce storm has deferred the recipient; empty if none has.
    package var stormUpstream = ""

    package init() {}
}
