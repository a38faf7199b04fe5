internal import Primitives
internal import SMTP

/// Header fields that instruct a provider. They can hold every recipient's data, so they must not reach a recipient.
package enum ControlHeaders {
    /// The lower-case names.
    package static let names: Set<String> = Set(MailgunOptions.byHeader.keys).union([SendGridHeader.name.lowercased()])
    /// These count only while tracking is on. Otherwise they may be meant for the upstream.
    package static let trackingNames: Set = [
        "x-pm-trackopens", "x-pm-track-opens", "x-pm-tracklinks", "x-pm-track-links", "x-pm-message-stream",
        "x-ses-list-management-options",
    ]
    static let ownNames: Set = ["x-baton-track", "x-baton-list", "x-baton-tag", "x-baton-metadata"]
}

extension MailRequest {
    /// Applies and removes the control headers. Returns how to personalize the message, if that was requested.
    mutating func obeyControlHeaders() throws(RequestError) -> Personalization? {
        for (name, value) in takeFields(ControlHeaders.ownNames) { try obey(own: name, value) }
        for (name, value) in obeysProviderHeaders ? takeFields(ControlHeaders.names) : [] {
            if let option = MailgunOptions.byHeader[name.lowercased()] {
                try MailgunOptions.apply(option, value, field: name, to: &self)
            } else {
                try SendGridHeader.apply(value, to: &self)
            }
        }
        return personalization.take()
    }

    mutating func obeyTrackingHeaders() throws(RequestError) {
        for (name, value) in obeysProviderHeaders ? takeFields(ControlHeaders.trackingNames) : [] {
            switch name.lowercased() {
            case "x-pm-trackopens", "x-pm-track-opens": tracking.opens = TrackingOptions.flag(value) ?? tracking.opens
            case "x-pm-tracklinks", "x-pm-track-links": tracking.setPostmarkLinks(value)
            case "x-pm-message-stream":
                tracking.stream = value
                unsubscribePlaceholders.append(PostmarkAPI.placeholder)
            default:
                // `LIST; topic=TOPIC`
                let parts = value.split(bytes: ";").map { ($0.split(atFirst: "=")?.after ?? $0).trimmingBlanks }
                try tracking.setList(parts.joined(separator: "/"), name)
                unsubscribePlaceholders.append(SESAPI.placeholder)
            }
        }
    }

    private mutating func obey(own name: String, _ value: String) throws(RequestError) {
        switch name.lowercased() {
        case "x-baton-tag": addTags([value])
        case "x-baton-list":
            try tracking.setList(value, name)
            unsubscribePlaceholders.append(TrackingOptions.placeholder)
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
            tracking.opens = words.contains("opens")
            tracking.clicks = words.contains("clicks") ? .html : TrackingOptions.Clicks.none
        }
    }

    /// Removes the fields with these lower-case names, and returns those that have a value.
    private mutating func takeFields(_ names: Set<String>) -> [NamedValue] {
        let removed = raw?.removedFields ?? []
        let inMessage = raw?.header.fields { names.contains($0) && !removed.contains($0) } ?? []
        let fields = headers.filter { names.contains($0.name.lowercased()) } + inMessage
        guard !fields.isEmpty else { return [] }
        headers.removeAll { names.contains($0.name.lowercased()) }
        raw?.removedFields += Set(inMessage.map { $0.name.lowercased() }).sorted()
        // Libraries write long or non-ASCII values as encoded words.
        return fields.map { ($0.name, DecodedText.decoded($0.value).trimmingBlanks) }.filter { !$0.value.isEmpty }
    }

    mutating func personalize(by new: Personalization) throws(RequestError) {
        if let personalization {
            throw RequestError(.malformed, new.field, "cannot be combined with \(personalization.field)")
        }
        personalization = new
    }
}
