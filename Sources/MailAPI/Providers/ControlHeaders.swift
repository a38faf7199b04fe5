internal import Primitives
internal import SMTP

/// Header fields that instruct a provider. They can hold every recipient's data, so they must not reach a recipient.
package enum ControlHeaders {
    /// The lower-case names.
    package static let names: Set<String> = Set(MailgunOptions.byHeader.keys).union([SendGridHeader.name.lowercased()])
}

extension MailRequest {
    /// Applies and removes the control headers. Returns how to personalize the message, if that was requested.
    mutating func obeyControlHeaders() throws(RequestError) -> Personalization? {
        let removed = raw?.removedFields ?? []
        let inMessage = raw?.header.fields { ControlHeaders.names.contains($0) && !removed.contains($0) } ?? []
        let fields = headers.filter { ControlHeaders.names.contains($0.name.lowercased()) } + inMessage
        guard !fields.isEmpty else { return personalization.take() }
        headers.removeAll { ControlHeaders.names.contains($0.name.lowercased()) }
        raw?.removedFields += Set(inMessage.map { $0.name.lowercased() }).sorted()
        for (name, value) in fields {
            // Libraries write long or non-ASCII values as encoded words.
            let value = DecodedText.decoded(value).trimmingBlanks
            guard !value.isEmpty else { continue }
            if let option = MailgunOptions.byHeader[name.lowercased()] {
                try MailgunOptions.apply(option, value, field: name, to: &self)
            } else {
                try SendGridHeader.apply(value, to: &self)
            }
        }
        return personalization.take()
    }

    mutating func personalize(by new: Personalization) throws(RequestError) {
        if let personalization {
            throw RequestError(.malformed, new.field, "cannot be combined with \(personalization.field)")
        }
        personalization = new
    }
}
