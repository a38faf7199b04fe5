internal import FoundationEssentials
internal import MailAPI

/// The results of a request with an idempotency key, in the form that `StoredResponse` stores. Recipients are omitted, because a
/// retry supplies the same ones.
enum StoredResultsCodec {
    private struct MessageResult: Codable {
        var taken: AcceptedMail?
        var error: RequestError?
    }

    static func encode(_ results: [Result<AcceptedMail, RequestError>]) -> String {
        let all = results.map { result in
            switch result {
            case .success(let mail):
                MessageResult(
                    taken: AcceptedMail(
                        id: mail.id, messageID: mail.messageID, to: "", suppressed: mail.suppressed ?? []))
            case .failure(let error): MessageResult(error: error)
            }
        }
        // Encoding cannot fail, because the values are only strings and numbers.
        return (try? JSONEncoder().encode(all)).map { String(decoding: $0, as: UTF8.self) } ?? ""
    }

    /// Redacts the fields of a stored response for which `isQuoted` is true, or returns nil if there are none. Addresses occur in
    /// error texts, and in the recipients that older releases stored.
    static func erasing(in text: String, where isQuoted: (String) -> Bool) -> String? {
        guard let results = decode(text) else { return nil }
        var isFound = false
        func cleaned(_ text: String, _ replacement: String) -> String {
            guard isQuoted(text) else { return text }
            isFound = true
            return replacement
        }
        func cleaned(_ addresses: [String]?) -> [String]? { addresses?.map { cleaned($0, "erased@invalid") } }
        let erased = results.map { result in
            result.map {
                AcceptedMail(
                    id: $0.id, messageID: cleaned($0.messageID, "<erased>"), to: cleaned($0.to, ""),
                    suppressed: cleaned($0.suppressed) ?? [])
            }
            .mapError { old in
                var error = RequestError(
                    old.kind, cleaned(old.field ?? "", ""), cleaned(old.text, "the message was rejected"))
                error.addresses = cleaned(old.addresses)
                return error
            }
        }
        return isFound ? StoredResultsCodec.encode(erased) : nil
    }

    /// Decodes a stored response. Returns nil if this version cannot read it.
    static func decode(_ text: String) -> [Result<AcceptedMail, RequestError>]? {
        guard let all = try? JSONDecoder().decode([MessageResult].self, from: Data(text.utf8)), !all.isEmpty else {
            return nil
        }
        return all.map { one in
            one.taken.map { .success($0) }
                ?? .failure(one.error ?? RequestError(.refusedContent, "the message was rejected"))
        }
    }
}
