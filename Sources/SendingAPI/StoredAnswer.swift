internal import FoundationEssentials
internal import MailAPI

/// The results of a request with an idempotency key, in the form that `RequestLog` stores.
enum StoredAnswer {
    private struct One: Codable {
        var taken: AcceptedMail?
        var error: RequestError?
    }

    static func text(_ results: [Result<AcceptedMail, RequestError>]) -> String {
        let all = results.map { result in
            switch result {
            case .success(let mail): One(taken: mail)
            case .failure(let error): One(error: error)
            }
        }
        // Strings and numbers always encode.
        return (try? JSONEncoder().encode(all)).map { String(decoding: $0, as: UTF8.self) } ?? ""
    }

    /// Nil if this version cannot read it.
    static func results(_ text: String) -> [Result<AcceptedMail, RequestError>]? {
        guard let all = try? JSONDecoder().decode([One].self, from: Data(text.utf8)), !all.isEmpty else { return nil }
        return all.map { one in
            one.taken.map { .success($0) }
                ?? .failure(one.error ?? RequestError(.refusedContent, "the message was rejected"))
        }
    }
}
