package import Primitives

/// Renders an event in Baton's own format and in those of the providers. Nil means that the provider has no such event.
extension MailEvent {
    private var isFailure: Bool { kind == .deferred || kind == .bounced || kind == .suppressed }
    private var isOpenOrClick: Bool { kind == .opened || kind == .clicked }
    private var isSubscriptionChange: Bool { kind == .unsubscribed || kind == .resubscribed }
    private var clickedLink: JSON { kind == .clicked ? .text(linkOrListName) : .absent }
    private var isMachineGenerated: Bool { botKind == "apple" || botKind == "scanner" }
    /// The enhanced status code of a failure. Without one, "other undefined status" of the reply's class (RFC 3463 §3.1).
    private var enhancedStatus: String {
        !enhanced.isEmpty ? enhanced : code / 100 == 4 || kind == .deferred ? "4.0.0" : "5.0.0"
    }
    private var timestamp: JSON { .text(time.rfc3339) }

    package var standardPayload: JSON {
        let data = JSON.object([
            "eventId": .text(id), "id": .text(message.id.description),
            "requestId": .text(message.requestID.description),
            "messageId": .textUnlessEmpty(message.messageID), "user": .textUnlessEmpty(message.user),
            "sender": .textUnlessEmpty(message.sender),
            "recipient": .text(recipient), "tags": .texts(message.tags), "metadata": .pairs(message.metadata),
            "list": .textUnlessEmpty(isSubscriptionChange ? linkOrListName : message.unsubscribeList),
            "cause": .textUnlessEmpty(cause.rawValue),
            "upstream": .textUnlessEmpty(upstream), "reply": .textUnlessEmpty(replyLine), "url": clickedLink,
            "userAgent": .textUnlessEmpty(userAgent),
            "ip": .textUnlessEmpty(visitorAddress), "machine": .textUnlessEmpty(botKind),
        ])
        return .object(["type": .text("email." + kind.rawValue), "timestamp": timestamp, "data": data])
    }

    // MARK: SendGrid

    private static let sendGridKeys: Set = [
        "event", "email", "timestamp", "sg_event_id", "sg_message_id", "smtp-id", "category", "response", "reason",
        "status", "type", "bounce_classification", "url", "useragent", "ip", "sg_machine_open", "asm_group_id",
    ]

    var sendGridPayload: JSON {
        let name =
            switch kind {
            case .accepted, .relayed, .cancelled, .restored: "processed"
            case .delivered, .deferred: kind.rawValue
            case .bounced: "bounce"
            case .suppressed: "dropped"
            case .complained: "spamreport"
            case .opened: "open"
            case .clicked: "click"
            case .unsubscribed: linkOrListName == "*" ? "unsubscribe" : "group_unsubscribe"
            case .resubscribed: "group_resubscribe"
            }
        let common = JSON.object([
            "event": .text(name), "email": .text(recipient), "timestamp": .number(time.milliseconds / 1000),
            "sg_event_id": .text(id), "sg_message_id": .text("\(message.requestID).\(message.id)"),
            "smtp-id": .textUnlessEmpty(message.messageID), "category": .texts(message.tags), "url": clickedLink,
            "useragent": .textUnlessEmpty(userAgent), "ip": .textUnlessEmpty(visitorAddress),
            "sg_machine_open": kind == .opened ? .bool(isMachineGenerated) : .absent,
            "asm_group_id": Int(message.unsubscribeList).map { .number($0) } ?? .absent,
        ])
        let arguments = message.metadata.filter { !Self.sendGridKeys.contains($0.name) }
        return common.merging(sendGridResult).merging(.pairs(arguments))
    }

    private var sendGridResult: JSON {
        switch kind {
        case .bounced:
            // The listmonk application blocks the address unless the classification is "technical" or "content" (lower case).
            return .object([
                "reason": .text(replyLine), "status": .text(enhancedStatus),
                "type": .text(cause == .hard ? "bounce" : "blocked"),
                "bounce_classification": .text(cause == .hard ? "Invalid Address" : "technical"),
            ])
        case .suppressed:
            let reason = cause == .unsubscribe ? "Unsubscribed" : cause == .complaint ? "Spam Reporting" : "Bounced"
            return .object(["reason": .text(reason + " Address")])
        default: return .object(["response": .textUnlessEmpty(replyLine)])
        }
    }

    // MARK: Mailgun

    package var mailgunEventName: String? {
        kind == .resubscribed || !kind.isPublished ? nil : isFailure ? "failed" : kind.rawValue
    }

    package var mailgunSeverity: String? { isFailure ? kind == .deferred ? "temporary" : "permanent" : nil }

    /// The Message-ID without angle brackets. All copies of a request report the same id: the one in the API response.
    package var mailgunMessageID: String {
        let id = message.messageID.trimmingScalars { $0 == "<" || $0 == ">" }
        return id.removing(prefix: "\(message.id)@").map { "\(message.requestID)@\($0)" } ?? id
    }

    package var mailgunPayload: JSON? {
        guard let mailgunEventName else { return nil }
        // Ghost (the publishing platform) stops mailing an address when it sees Mailgun's own codes 605 and 607.
        let (reason, number): (String, Int) =
            switch cause {
            case .none: (isFailure ? "generic" : "", code)
            case .hard: ("bounce", code)
            case .soft: ("generic", code)
            case .expired: ("old", code)
            case .suppression: ("suppress-bounce", 605)
            case .unsubscribe: ("suppress-unsubscribe", 606)
            case .complaint: ("suppress-complaint", 607)
            }
        let status = JSON.object([
            "code": .number(number), "message": .text(replyLine), "description": .text(reply),
            "enhanced-code": .textUnlessEmpty(enhanced),
        ])
        let bot = botKind == "proxy" ? "gmail" : botKind == "scanner" ? "generic" : botKind
        let fraction = String(1000 + time.milliseconds % 1000).dropFirst()
        return .object([
            "event": .text(mailgunEventName), "id": .text(id),
            "timestamp": .literal("\(time.milliseconds / 1000).\(fraction)"),
            "recipient": .text(recipient), "tags": .texts(message.tags), "user-variables": .pairs(message.metadata),
            "message": message.flags.contains(.test)
                ? message.mailgunTestModeMessage(id: mailgunMessageID)
                : .object(["headers": .object(["message-id": .text(mailgunMessageID), "to": .text(recipient)])]),
            "severity": .textUnlessEmpty(mailgunSeverity ?? ""), "reason": .textUnlessEmpty(reason),
            "delivery-status": isFailure || kind == .delivered ? status : .absent, "url": clickedLink,
            "ip": .textUnlessEmpty(visitorAddress),
            "client-info": isOpenOrClick ? .object(["user-agent": .text(userAgent), "bot": .text(bot)]) : .absent,
        ])
    }

    // MARK: Postmark

    var postmarkPayload: JSON? {
        let own: JSON
        switch kind {
        case .suppressed where !upstream.isEmpty: own = postmarkBounce("SoftBounce", code: 4096)
        case .accepted, .relayed, .cancelled, .restored, .suppressed: return nil
        case .delivered:
            own = .object(["RecordType": .text("Delivery"), "DeliveredAt": timestamp, "Details": .text(replyLine)])
        // Deferrals reach this point only from webhook backlogs that version 0.2.0 wrote.
        case .deferred: own = postmarkBounce("Transient", code: 2)
        case .bounced:
            own = cause == .hard ? postmarkBounce("HardBounce", code: 1) : postmarkBounce("SoftBounce", code: 4096)
        case .complained: own = postmarkBounce("SpamComplaint", code: 100_001)
        case .opened, .clicked:
            own = .object([
                "RecordType": .text(kind == .opened ? "Open" : "Click"), "ReceivedAt": timestamp,
                "UserAgent": .text(userAgent), "OriginalLink": clickedLink,
            ])
        case .unsubscribed, .resubscribed:
            own = .object([
                "RecordType": .text("SubscriptionChange"), "ChangedAt": timestamp, "Origin": .text("Recipient"),
                "SuppressSending": .bool(kind == .unsubscribed),
                "SuppressionReason": kind == .unsubscribed ? .text("ManualSuppression") : .absent,
            ])
        }
        return own.merging(
            .object([
                "MessageID": .text(message.requestID.ulid.uuid), "Recipient": .text(recipient),
                "MessageStream": .text(
                    message.unsubscribeList.isEmpty
                        ? "outbound" : message.unsubscribeList == "*" ? "broadcast" : message.unsubscribeList),
                "Tag": .textUnlessEmpty(message.tags.first ?? ""),
                "Metadata": .pairs(message.metadata) { .text($0.value) },
            ]))
    }

    private func postmarkBounce(_ type: String, code: Int) -> JSON {
        .object([
            "RecordType": .text(kind == .complained ? "SpamComplaint" : "Bounce"), "Type": .text(type),
            "TypeCode": .number(code), "ID": .number(digest.prefix(6).reduce(Int64(0)) { $0 << 8 | Int64($1) }),
            "Email": .text(recipient), "From": .text(message.sender), "BouncedAt": timestamp,
            "Description": .text(reply),
            "Details": .text(replyLine), "Inactive": .bool(cause == .hard || kind == .complained),
        ])
    }

    // MARK: Resend and Amazon SES

    private func list(of headers: [MessageFacts.Pair]) -> JSON {
        .list(headers.map { .object(["name": .text($0.name), "value": .text($0.value)]) })
    }

    private var commonHeaders: JSON {
        func text(_ name: String) -> JSON { .textUnlessEmpty(message.header(name) ?? "") }
        func addresses(_ name: String) -> JSON { message.header(name).map { .texts([$0]) } ?? .absent }
        return .object([
            "from": addresses("From"), "to": addresses("To"), "cc": addresses("Cc"), "replyTo": addresses("Reply-To"),
            "date": text("Date"), "messageId": .textUnlessEmpty(message.messageID), "subject": text("Subject"),
        ])
    }

    /// The tags and metadata as name-value pairs, for Resend and SES. The list starts with `category`, whose value is the first tag
    /// that the metadata does not already have as `campaign`. The metadata follows.
    private var namedTags: [MessageFacts.Pair] {
        let tag = message.tags.first { tag in !message.metadata.contains { $0.name == "campaign" && $0.value == tag } }
        return (tag.map { [.init("category", $0)] } ?? []) + message.metadata
    }

    private var bounceType: JSON { .text(cause == .soft || cause == .expired ? "Transient" : "Permanent") }

    var resendPayload: JSON? {
        let name: String
        var own = JSON.absent
        switch kind {
        case .relayed, .cancelled, .restored, .unsubscribed, .resubscribed: return nil
        case .accepted: name = "sent"
        case .deferred: name = "delivery_delayed"
        case .delivered, .complained: name = kind.rawValue
        case .suppressed where cause == .unsubscribe:
            (name, own) = ("failed", .object(["failed": .object(["reason": .text("unsubscribed")])]))
        case .bounced, .suppressed:
            // Django's Anymail library looks for these words in the bounce message.
            let words = kind == .bounced ? "The recipient's server sent a bounce message" : "Baton suppressed sending"
            let bounce = JSON.object([
                "type": bounceType, "subType": .text(kind == .bounced ? "General" : "Suppressed"),
                "message": .text("\(words): \(replyLine)"),
            ])
            (name, own) = ("bounced", .object(["bounce": bounce]))
        case .opened, .clicked:
            let visit = JSON.object([
                "link": clickedLink, "timestamp": timestamp, "userAgent": .text(userAgent),
                "ipAddress": .textUnlessEmpty(visitorAddress),
            ])
            (name, own) = (kind.rawValue, .members([(kind == .opened ? "open" : "click", visit)]))
        }
        let data = JSON.object([
            "email_id": .text(message.requestID.ulid.uuid), "created_at": .text(message.id.ulid.time.rfc3339),
            "from": .text(message.header("From") ?? message.sender), "to": .texts([recipient]),
            "subject": .text(message.header("Subject") ?? ""),
            "headers": list(
                of: message.headers.filter { !EchoedHeaderScope.standardNames.contains($0.name.lowercased()) }),
            "message_id": .textUnlessEmpty(message.messageID), "tags": .pairs(namedTags) { .text($0.value) },
        ])
        return .object(["type": .text("email." + name), "created_at": timestamp, "data": data.merging(own)])
    }

    /// The SES event, without the SNS notification around it.
    var sesPayload: JSON {
        let person = JSON.object(["emailAddress": .text(recipient)])
        let failed = JSON.list([
            person.merging(.object(["status": .text(enhancedStatus), "diagnosticCode": .text(replyLine)]))
        ])
        let visit = JSON.object([
            "userAgent": .text(userAgent), "ipAddress": .textUnlessEmpty(visitorAddress), "link": clickedLink,
        ])
        let type: String
        let own: JSON
        switch kind {
        case .accepted, .relayed, .cancelled, .restored: (type, own) = ("Send", .absent)
        case .delivered:
            (type, own) = ("Delivery", .object(["recipients": .texts([recipient]), "smtpResponse": .text(replyLine)]))
        case .deferred:
            (type, own) = ("DeliveryDelay", .object(["delayType": .text("General"), "delayedRecipients": failed]))
        case .suppressed where cause == .unsubscribe:
            (type, own) = ("Reject", .object(["reason": .text("Unsubscribed")]))
        case .bounced, .suppressed:
            type = "Bounce"
            own = .object([
                "bounceType": bounceType,
                "bounceSubType": .text(kind == .bounced ? "General" : "OnAccountSuppressionList"),
                "bouncedRecipients": failed, "feedbackId": .text(id),
            ])
        case .complained:
            (type, own) = ("Complaint", .object(["complainedRecipients": .list([person]), "feedbackId": .text(id)]))
        case .opened: (type, own) = ("Open", visit)
        case .clicked: (type, own) = ("Click", visit)
        case .unsubscribed, .resubscribed:
            let preferences = JSON.object(["unsubscribeAll": .bool(kind == .unsubscribed)])
            (type, own) = (
                "Subscription", .object(["contactList": .text(linkOrListName), "newTopicPreferences": preferences])
            )
        }
        let mail = JSON.object([
            "messageId": .text(message.requestID.description), "timestamp": .text(message.id.ulid.time.rfc3339),
            "source": .text(message.sender), "destination": .texts([recipient]), "headers": list(of: message.headers),
            "commonHeaders": commonHeaders,
            "tags": .pairs(namedTags) { .texts([$0.value]) },
        ])
        let key = type.prefix(1).lowercased() + type.dropFirst()
        return .members([
            ("eventType", .text(type)), ("mail", mail), (key, JSON.object(["timestamp": timestamp]).merging(own)),
        ])
    }
}

extension JSON {
    /// An object of these pairs. If a name is repeated, its last value is used.
    fileprivate static func pairs(
        _ pairs: [MessageFacts.Pair],
        _ value: (MessageFacts.Pair) -> JSON = { $0.isJSON ? .literal($0.value) : .text($0.value) }
    ) -> JSON {
        var seen: Set<String> = []
        return .members(
            pairs.reversed().filter { seen.insert($0.name).inserted }.reversed().map { ($0.name, value($0)) })
    }
}
