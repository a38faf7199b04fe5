internal import Primitives
internal import SMTP

/// Header fields that set a provider's sending options. They can hold all recipients' data, so they are removed before delivery.
package enum ControlHeaders {
    /// The lower-case names of Mailgun's and SendGrid's control fields.
    package static let providerHeaderNames: Set<String> = Set(MailgunOptions.byHeader.keys).union([
        SendGridHeader.name.lowercased()
    ])
    /// The fields that Baton obeys and removes only while tracking is on. Otherwise they may be meant for the upstream.
    package static let trackingHeaderNames: Set = [
        "x-pm-trackopens", "x-pm-track-opens", "x-pm-tracklinks", "x-pm-track-links", "x-pm-message-stream",
        "x-ses-list-management-options",
    ]
    static let batonHeaderNames: Set = ["x-baton-track", "x-baton-list", "x-baton-tag", "x-baton-metadata"]
    /// The most fields that one message may have from each of these sets.
    static let maximumFields = 1000
}

extension MailRequest {
    /// Applies and removes the control headers. Returns how to personalize the message, if that was requested.
    mutating func obeyControlHeaders() throws(RequestError) -> Personalization? {
        for (name, value) in try extractHeaderFields(ControlHeaders.batonHeaderNames) { try obey(own: name, value) }
        for (name, value) in obeysProviderHeaders ? try extractHeaderFields(ControlHeaders.providerHeaderNames) : [] {
            if let option = MailgunOptions.byHeader[name.lowercased()] {
                try MailgunOptions.apply(option, value, field: name, to: &self)
            } else {
                try SendGridHeader.apply(value, to: &self)
            }
        }
        return personalization.take()
    }

    mutating func obeyTrackingHeaders() throws(RequestError) {
        for (name, value) in obeysProviderHeaders ? try extractHeaderFields(ControlHeaders.trackingHeaderNames) : [] {
            switch name.lowercased() {
            case "x-pm-trackopens", "x-pm-track-opens":
                tracking.tracksOpens = TrackingOptions.parseFlag(value) ?? tracking.tracksOpens
            case "x-pm-tracklinks", "x-pm-track-links": tracking.applyPostmarkTrackLinks(value)
            case "x-pm-message-stream":
                tracking.postmarkMessageStream = value
                unsubscribePlaceholders.append(PostmarkAPI.unsubscribePlaceholder)
            default:
                try setSESList(value, name)
                unsubscribePlaceholders.append(SESAPI.unsubscribePlaceholder)
            }
        }
    }

    /// Reads the list from the providers' fields, but leaves them in the message, so that the upstream can add its links.
    mutating func readListHeaders() throws(RequestError) {
        guard obeysProviderHeaders else { return }
        let (stream, options) = ("x-pm-message-stream", "x-ses-list-management-options")
        for (name, field) in headerFields(where: { $0 == stream || $0 == options }) {
            let value = EncodedWordDecoder.decoded(field).trimmingBlanks
            if value.isEmpty { continue }
            if name.lowercased() == stream {
                tracking.postmarkMessageStream = value
            } else {
                try setSESList(value, name)
            }
        }
    }

    /// The value of `X-SES-LIST-MANAGEMENT-OPTIONS` has the form `LIST; topic=TOPIC`.
    private mutating func setSESList(_ value: String, _ field: String) throws(RequestError) {
        let parts = value.split(bytes: ";").map { ($0.split(atFirst: "=")?.after ?? $0).trimmingBlanks }
        try tracking.setList(parts.joined(separator: "/"), field)
    }

    private mutating func obey(own name: String, _ value: String) throws(RequestError) {
        switch name.lowercased() {
        case "x-baton-tag": addTags([value])
        case "x-baton-list":
            try tracking.setList(value, name)
            unsubscribePlaceholders.append(TrackingOptions.unsubscribePlaceholder)
        case "x-baton-metadata":
            guard let (key, text) = value.split(atFirst: "=") else {
                throw RequestError(.malformed, name, "expected NAME=VALUE, got \"\(value)\"")
            }
            labels.append((key.trimmingBlanks, text.trimmingBlanks))
        default:
            let words = Set(value.lowercased().split(bytes: ",").map(\.trimmingBlanks))
            guard words == ["none"] || words.isSubset(of: ["opens", "clicks"]) else {
                throw RequestError(
                    .malformed, name, "expected none, or opens and clicks with a comma between, got \"\(value)\"")
            }
            tracking.tracksOpens = words.contains("opens")
            tracking.clickScope = words.contains("clicks") ? .html : TrackingOptions.ClickTrackingScope.none
        }
    }

    /// Removes the fields with these lower-case names, and returns those that have a value.
    private mutating func extractHeaderFields(_ names: Set<String>) throws(RequestError) -> [NamedValue] {
        let removed = raw?.headerNamesToRemove ?? []
        let inMessage = raw?.header.fields { names.contains($0) && !removed.contains($0) } ?? []
        let fields = headers.filter { names.contains($0.name.lowercased()) } + inMessage
        guard !fields.isEmpty else { return [] }
        let bytes = fields.reduce(0) { $0 + $1.value.utf8.count }
        guard fields.count <= ControlHeaders.maximumFields, bytes <= ContentCollector.maximumHeaderSize else {
            throw RequestError(
                .tooLarge, fields[0].name,
                "expected at most \(ControlHeaders.maximumFields) control headers, with at most "
                    + "\(ContentCollector.maximumHeaderSize) bytes in total")
        }
        discardedHeaderBytes += bytes + 64 * fields.count
        headers.removeAll { names.contains($0.name.lowercased()) }
        raw?.headerNamesToRemove += Set(inMessage.map { $0.name.lowercased() }).sorted()
        // Libraries write long or non-ASCII values as encoded words.
        return fields.map { ($0.name, EncodedWordDecoder.decoded($0.value).trimmingBlanks) }.filter {
            !$0.value.isEmpty
        }
    }

    mutating func personalize(by new: Personalization) throws(RequestError) {
        if let personalization {
            throw RequestError(
                .malformed, new.requestFieldName, "cannot be combined with \(personalization.requestFieldName)")
        }
        personalization = new
    }
}
