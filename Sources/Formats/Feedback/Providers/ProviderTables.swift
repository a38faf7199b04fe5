internal import SMTP

/// The event types in each provider's documentation. `ops/docs/reference/provider-events.md` names the sources.
extension EventTable {
    package static let ses = EventTable(
        [
            (.delivered, ["Delivery"]),
            (.deferred(.block), ["DeliveryDelay/IPFailure"]),
            (.deferred(.mailbox), ["DeliveryDelay/MailboxFull"]),
            (
                .deferred(.soft),
                ["DeliveryDelay"]
                    + subtypeNames(
                        "DeliveryDelay", "General", "SpamDetected", "RecipientServerError",
                        "TransientCommunicationFailure", "Undetermined")
            ),
            (
                .deferred(.unspecified),
                subtypeNames("DeliveryDelay", "InternalFailure", "BYOIPHostNameLookupUnavailable", "SendingDeferral")
            ),
        ] + sesBounces("Bounce") + [
            (.bounced(.message), ["Reject", "Rendering Failure"]),
            (
                .bounced(.earlierComplaint),
                subtypeNames("Complaint", "OnAccountSuppressionList", "OnTenantSuppressionList")
            ),
            (.complained, ["Complaint"] + subtypeNames("Complaint", "abuse", "fraud", "virus", "other")),
            (.unsubscribed, ["Subscription/OptOut"]),
            // A transient bounce without a reply is often an out-of-office notice, so the message arrived.
            (.recorded(.deferred), ["Bounce/Transient/General (no reply)", "DeliveryDelay/*"]),
            (
                .ignored,
                ["Send", "Open", "Click", "Subscription/OptIn", "Complaint/not-spam", "Complaint/auth-failure"]
            ),
        ])

    /// Resend sends through SES, and passes its bounce types on.
    private static func sesBounces(_ type: String) -> [Row] {
        let (permanent, transient) = (type + "/Permanent", type + "/Transient")
        return [
            (.bounced(.address), subtypeNames(permanent, "General", "NoEmail")),
            (.bounced(.earlierBounce), subtypeNames(permanent, "OnAccountSuppressionList", "OnTenantSuppressionList")),
            (.bounced(.earlierUnsubscribe), subtypeNames(permanent, "UnsubscribedRecipient")),
            (.bounced(.provider), subtypeNames(permanent, "Suppressed")),
            // The account asked SES not to send to doubtful addresses, which proves nothing about this one.
            (.bounced(.unspecified), subtypeNames(permanent, "EmailValidationSuppressed")),
            (.bounced(.soft), [transient + "/General", type + "/Undetermined/Undetermined"]),
            (.bounced(.expiry), subtypeNames(transient, "CustomTimeoutExceeded")),
            (.bounced(.mailbox), subtypeNames(transient, "MailboxFull")),
            (.bounced(.message), subtypeNames(transient, "MessageTooLarge", "ContentRejected", "AttachmentRejected")),
            (.recorded(.bounced), [type + "/*"]),
        ]
    }

    package static let sendGrid = EventTable([
        (.delivered, ["delivered"]),
        (.deferred(.soft), ["deferred"]),
        (.deferred(.block), subtypeNames("deferred", SendGridEvents.throttlingReason)),
        (.bounced(.address), ["bounce/bounce"]),
        (.bounced(.reply), ["bounce"]),
        // SendGrid calls every rejection a block that does not concern the address, including a full mailbox.
        (.bounced(.soft), ["bounce/blocked"]),
        (.bounced(.expiry), ["bounce/expired"]),
        (.bounced(.earlierBounce), ["dropped/Bounced Address"]),
        (.bounced(.earlierComplaint), ["dropped/Spam Reporting Address"]),
        (.bounced(.earlierUnsubscribe), ["dropped/Unsubscribed Address"]),
        // This includes valid addresses that SendGrid cannot handle.
        (.bounced(.unspecified), ["dropped/Invalid"]),
        (.bounced(.message), subtypeNames("dropped", "Spam Content", "Invalid SMTPAPI header")),
        (.bounced(.account), ["dropped/Recipient List over Package Quota"]),
        (.complained, ["spamreport"]),
        (.unsubscribed, ["unsubscribe", "group_unsubscribe"]),
        (.recorded(.bounced), ["bounce/*", "dropped/*"]),
        (.ignored, ["processed", "open", "click", "group_resubscribe", "account_status_change"]),
    ])

    package static let mailgun = EventTable([
        (.delivered, ["delivered"]),
        (.deferred(.soft), ["failed/temporary"] + subtypeNames("failed/temporary", "generic", "greylisted", "bounce")),
        (.deferred(.block), subtypeNames("failed/temporary", "espblock", "blacklisted")),
        (.bounced(.address), ["failed/permanent/bounce"]),
        (.bounced(.reply), ["failed/permanent"] + subtypeNames("failed/permanent", "generic", "hardfail")),
        (.bounced(.block), subtypeNames("failed/permanent", "espblock", "blacklisted")),
        (.bounced(.expiry), subtypeNames("failed/permanent", "old", "greylisted")),
        (.bounced(.earlierBounce), ["failed/permanent/suppress-bounce"]),
        (.bounced(.earlierComplaint), ["failed/permanent/suppress-complaint"]),
        (.bounced(.earlierUnsubscribe), ["failed/permanent/suppress-unsubscribe"]),
        (.bounced(.provider), ["rejected"]),
        (.complained, ["complained"]),
        (.unsubscribed, ["unsubscribed"]),
        (.recorded(.deferred), ["failed/internal", "failed/*"]),
        (.recorded(.bounced), ["dropped", "failed/permanent/*"]),
        (
            .ignored,
            [
                "accepted", "opened", "clicked", "stored", "list_uploaded", "list_member_uploaded",
                "list_member_upload_error",
            ]
        ),
    ])

    package static let postmark = EventTable([
        (.delivered, ["Delivery"]),
        (.deferred(.soft), ["Bounce/Transient"]),
        (.deferred(.mailbox), ["Bounce/DnsError"]),
        (.bounced(.address), subtypeNames("Bounce", "HardBounce", "BadEmailAddress")),
        (.bounced(.soft), subtypeNames("Bounce", "SoftBounce", "SpamNotification", "Unknown", "Transient (5xx)")),
        (.bounced(.mailbox), ["Bounce/DnsError (5xx)"]),
        (.bounced(.block), ["Bounce/Blocked"]),
        (.bounced(.message), subtypeNames("Bounce", "VirusNotification", "TemplateRenderingFailed")),
        (.bounced(.sender), ["Bounce/DMARCPolicy"] + subtypeNames("Bounce/SMTPApiError", "400", "401")),
        (.bounced(.account), subtypeNames("Bounce/SMTPApiError", "405", "412", "413")),
        (.bounced(.earlierUnsubscribe), ["Bounce/ManuallyDeactivated"]),
        // Error 406 does not say whether the recipient bounced, complained or unsubscribed.
        (.bounced(.unspecified), subtypeNames("Bounce", "Unconfirmed", "SMTPApiError", "SMTPApiError/406")),
        (.complained, ["SpamComplaint", "Bounce/SpamComplaint"]),
        (.unsubscribed, ["SubscriptionChange/ManualSuppression", "Bounce/Unsubscribe"]),
        (.recorded(.bounced), ["Bounce/*"]),
        // A `Bounce` or `SpamComplaint` accompanies these two.
        (.ignored, subtypeNames("SubscriptionChange", "HardBounce", "SpamComplaint")),
        (
            .ignored,
            ["Open", "Click", "SubscriptionChange"]
                + subtypeNames(
                    "Bounce", "AutoResponder", "AddressChange", "Subscribe", "ChallengeVerification", "OpenRelayTest",
                    "InboundError")
        ),
    ])

    package static let resend = EventTable(
        [(.delivered, ["email.delivered"]), (.deferred(.soft), ["email.delivery_delayed"])]
            + sesBounces("email.bounced") + [
                (.bounced(.earlierBounce), ["email.suppressed/OnAccountSuppressionList"]),
                (.bounced(.account), ["email.failed/reached_daily_quota"]),
                (.complained, ["email.complained"]),
                (.recorded(.bounced), ["email.failed/*", "email.suppressed/*"]),
                (
                    .ignored,
                    [
                        "email.sent", "email.scheduled", "email.opened", "email.clicked", "email.received", "contact",
                        "domain", "suppression", "inbox",
                    ]
                ),
            ])
}
