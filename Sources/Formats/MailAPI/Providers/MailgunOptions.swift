internal import Primitives

/// Mailgun's sending options, which are either `o:` fields of the form or `X-Mailgun-` header fields.
enum MailgunOptions {
    enum Option {
        case tag, variables, recipientVariables, deliveryTime, testMode, requireTLS, suppressHeaders
        case templateName, templateVersion, templateVariables
        case tracking, clicks, opens, pixelAtTop
        /// Options that Baton ignores: IP pools, signing, archiving, and scheduling that needs data such as recipients' time zones.
        case ignored
    }

    /// Each option's name as a form field (after `o:`) and as a header field (after `X-Mailgun-`).
    private static let all: [(field: String?, header: String, option: Option)] = [
        ("tag", "tag", .tag), (nil, "variables", .variables), (nil, "recipient-variables", .recipientVariables),
        ("deliverytime", "deliver-by", .deliveryTime), ("testmode", "drop-message", .testMode),
        ("require-tls", "require-tls", .requireTLS), ("suppress-headers", "suppress-headers", .suppressHeaders),
        (nil, "template-name", .templateName), (nil, "template-version", .templateVersion),
        (nil, "template-variables", .templateVariables),
        ("tracking", "track", .tracking), ("tracking-clicks", "track-clicks", .clicks),
        ("tracking-opens", "track-opens", .opens),
        ("tracking-pixel-location-top", "track-pixel-location-top", .pixelAtTop), ("dkim", "dkim", .ignored),
        ("secondary-dkim", "secondary-dkim", .ignored), ("secondary-dkim-public", "secondary-dkim-public", .ignored),
        ("sending-ip", "sending-ip", .ignored), ("sending-ip-pool", "sending-ip-pool", .ignored),
        ("skip-verification", "skip-verification", .ignored), ("deliver-within", "deliver-within", .ignored),
        ("archive-to", "archive-to", .ignored), ("campaign", "campaign-id", .ignored),
        ("native-send", "native-send", .ignored), ("time-zone-localize", "time-zone-localize", .ignored),
        ("deliverytime-optimize-period", "delivery-time-optimize-period", .ignored),
    ]

    static let byHeader = Dictionary(uniqueKeysWithValues: all.map { ("x-mailgun-\($0.header)", $0.option) })
    static let byField = all.compactMap { entry in entry.field.map { (name: "o:\($0)", option: entry.option) } }

    static let unsubscribePlaceholders = ["", "tag_", "mailing_list_"].flatMap { prefix in
        ["%\(prefix)unsubscribe_url%", "%\(prefix)unsubscribe_email%"]
    }

    static func apply(_ option: Option, _ value: String, field: String, to mail: inout MailRequest) throws(RequestError)
    {
        if !mail.unsubscribePlaceholders.contains(unsubscribePlaceholders[0]) {
            mail.unsubscribePlaceholders += unsubscribePlaceholders
        }
        switch option {
        case .tag: mail.addTags([value])
        case .tracking:
            mail.tracking.tracksOpens = mail.tracking.tracksOpens ?? parseClickScope(value).map { $0 != .none }
            mail.tracking.clickScope = mail.tracking.clickScope ?? parseClickScope(value)
        case .clicks: mail.tracking.clickScope = parseClickScope(value) ?? mail.tracking.clickScope
        case .opens: mail.tracking.tracksOpens = TrackingOptions.parseFlag(value) ?? mail.tracking.tracksOpens
        case .pixelAtTop: mail.tracking.isPixelAtTop = parseClickScope(value).map { $0 != .none } ?? false
        case .variables:
            guard case .object(let members) = try JSONNode(document: BodyText(Array(value.utf8)), field) else {
                throw RequestError(.malformed, field, "expected a JSON object")
            }
            let variables = try mail.readMetadata(.object(members), field)
            mail.labels += variables
            mail.template.storesDataAsLabels = true
            mail.template.addData(.object(members), field)
        case .recipientVariables:
            try mail.personalize(by: .mailgun(try JSONNode(document: BodyText(Array(value.utf8)), field), field: field))
        case .deliveryTime:
            guard let time = DateText.time(rfc5322: value) ?? Int(value).map(DateText.time(unix:)) else {
                throw RequestError(
                    .malformed, field, "expected a date such as Fri, 25 Dec 2026 08:00:00 +0000, got \"\(value)\"")
            }
            mail.sendAt = time
        case .testMode: if try isYes(value, field) { (mail.isTest, mail.recordsTestEvents) = (true, true) }
        case .requireTLS: if try isYes(value, field) { mail.requiresTLS = true }
        case .suppressHeaders:
            let names = value.lowercased().split(bytes: ",").map(\.trimmingBlanks).filter { $0.hasPrefix("x-") }
                .filter { !ControlHeaders.providerHeaderNames.contains($0) }
            guard !names.isEmpty else { break }
            // Limit the number of names, because removing each one costs a pass over the header.
            mail.suppressedHeaderCount += names.count
            guard mail.suppressedHeaderCount <= 100 else {
                throw RequestError(.tooLarge, field, "expected at most 100 names")
            }
            mail.headers.removeAll { names.contains($0.name.lowercased()) }
            mail.raw?.headerNamesToRemove += names
        case .templateName: mail.template.setName(value, field)
        case .templateVersion: mail.template.version = value
        case .templateVariables:
            mail.template.addData(try JSONNode(document: BodyText(Array(value.utf8)), field), field)
        case .ignored: break
        }
    }

    private static func parseClickScope(_ value: String) -> TrackingOptions.ClickTrackingScope? {
        value.lowercased() == "htmlonly" ? .html : TrackingOptions.parseFlag(value).map { $0 ? .both : .none }
    }

    /// Rejects an unclear value, because guessing could send a test message, or send without TLS.
    private static func isYes(_ value: String, _ field: String) throws(RequestError) -> Bool {
        if TestFlag.isOff(value) { return false }
        if ["yes", "true", "1"].contains(value.trimmingBlanks.lowercased()) { return true }
        throw RequestError(.malformed, field, "expected yes or no, got \"\(value)\"")
    }
}
