internal import MailEvents

/// A JSON object of a response, written as a literal so that it reads like the provider's documentation. Nil becomes `null`.
struct JSONObject: Encodable, ExpressibleByDictionaryLiteral {
    private struct Name: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    private var members: [(name: String, value: (any Encodable)?)]

    init(dictionaryLiteral members: (String, (any Encodable)?)...) { self.members = members }

    /// Adds the member unless its value is nil.
    func adding(_ name: String, _ value: (any Encodable)?) -> JSONObject {
        var copy = self
        if let value { copy.members.append((name, value)) }
        return copy
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Name.self)
        for (name, value) in members {
            if let value {
                try container.encode(value, forKey: Name(stringValue: name))
            } else {
                try container.encodeNil(forKey: Name(stringValue: name))
            }
        }
    }
}

extension MailAPIAnswer {
    static func json(_ value: JSON) -> MailAPIAnswer {
        var answer = object([:])
        answer.body = value.bytes
        return answer
    }

    static func object(_ object: JSONObject, status: Int = 200) -> MailAPIAnswer {
        MailAPIAnswer(status: status, object)
    }
}
