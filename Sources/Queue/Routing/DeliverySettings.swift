package import Primitives

package enum DeliveryDefaults {
    package static let retry: [Duration] = [
        .minutes(1), .minutes(5), .minutes(15), .minutes(30), .hours(1), .hours(2), .hours(4),
    ]
    package static let lifetime = Duration.days(3)
    package static let nullSenderLifetime = Duration.days(1)
}

/// What to do with a message that may have been delivered already (`queue.md`, 'Uncertain').
package enum UncertainPolicy: String, Hashable, Sendable { case resend, hold }

package struct BounceSettings: Hashable, Sendable {
    package var send = true
    /// The From address of delivery reports, also used in MAIL at upstreams that refuse the null reverse-path. Nil
    /// means `postmaster@hostname`.
    package var from: String?
    /// The names of the upstreams that carry bounces. If empty, bounces follow the routes.
    package var upstreams: [String] = []
    /// The cluster-wide limit on reports to one address; nil for no limit.
    package var rate = Rate(text: "10000/h")
    package init() {}
}

package struct SuppressionSettings: Hashable, Sendable {
    package enum Check: String, Hashable, Sendable, CaseIterable {
        /// Suppressed recipients are rejected at RCPT.
        case rcpt
        /// The recipient bounces when its mail is routed.
        case routing
        case off
        /// Addresses that an operator suppressed are rejected at RCPT. Automatically suppressed ones are accepted, then bounced.
        case auto
    }

    package var check = Check.auto
    /// Whether a hard bounce adds the recipient to the suppression list.
    package var hardBounces = true
    package var expiry = Duration.days(90)
    /// How long a provider's outage is assumed to last. Meanwhile, its rejections of recently valid addresses only defer mail.
    package var outageDeferral = Duration.hours(12)
    package init() {}
}

/// The limits for mail that is kept until its upstream confirms the delivery. Size and recipients are counted per node.
package struct UnconfirmedMailSettings: Hashable, Sendable {
    package static let defaultDuration = Duration.hours(4)

    /// Nil if no mail is kept.
    package var duration: Duration? = defaultDuration
    /// Whether a provider's known retry period replaces `duration`. False if the operator has set `keepFor`.
    package var followsProviders = true
    package var size = ByteCount.gibibytes(1)
    package var recipients = 100_000
    package init() {}
}

package struct ReplyRulesFile: Hashable, Sendable {
    /// The file's name, shown in explanations of which rule matched.
    package var file: String
    package var text: String

    package init(file: String, text: String) {
        self.file = file
        self.text = text
    }
}
