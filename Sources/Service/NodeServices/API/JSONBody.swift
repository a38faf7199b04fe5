internal import MailAPI
internal import FoundationEssentials

/// A request's body, parsed once for the route table's checks and for the request type.
package struct JSONBody {
    package let bytes: [UInt8]
    private var decoder: (any Decoder)?
    /// Replaces `decoder` for a `StrictRequest` and a well-formed `BulkRequest`.
    private var parsed: ParsedJSON?
    private var bulkRequest: (any BulkRequest)?

    /// Whether the body is known to have only the fields of its request type.
    var isWellFormed: Bool { bulkRequest != nil }

    /// Nil if the body is not JSON.
    var tree: (any JSONTree)? {
        if let parsed { return parsed }
        return decoder.map(DecoderTree.init)
    }

    package var isEmpty: Bool { bytes.isEmpty }

    /// The body is valid only during `work`, because `JSONDecoder` lends its parsed form only to an initializer.
    static func parse<Value>(
        _ bytes: [UInt8], for request: any EndpointRequest.Type, _ work: @escaping (JSONBody) throws -> Value
    ) throws -> Value {
        // `readFields` reports a syntax error, after the route table's checks.
        if request is any StrictRequest.Type, let parsed = try? ParsedJSON(bytes) {
            return try work(JSONBody(bytes: bytes, parsed: parsed))
        }
        if let type = request as? any BulkRequest.Type, let parsed = try? ParsedJSON(bytes),
            let bulkRequest = type.init(wellFormed: parsed)
        {
            return try work(JSONBody(bytes: bytes, parsed: parsed, bulkRequest: bulkRequest))
        }
        let visit: DecoderAccess<Value>.DecodingConfiguration = { try work(JSONBody(bytes: bytes, decoder: $0)) }
        guard !bytes.isEmpty,
            let visitor = try? JSONDecoder().decode(DecoderAccess<Value>.self, from: Data(bytes), configuration: visit)
        else { return try work(JSONBody(bytes: bytes, decoder: nil)) }
        return try visitor.result.get()
    }

    private struct DecoderAccess<Value>: DecodableWithConfiguration {
        typealias DecodingConfiguration = (any Decoder) throws -> Value

        let result: Result<Value, any Error>

        init(from decoder: any Decoder, configuration work: DecodingConfiguration) {
            result = Result { try work(decoder) }
        }
    }

    /// - Parameter example: A sample body for the error message.
    package func decode<Value: Decodable>(like example: String) throws(ServiceError) -> Value {
        if let bulkRequest, let value = bulkRequest as? Value { return value }
        let expectation = "expected JSON such as \(example)"
        guard let decoder else { throw ServiceError(expectation) }
        do { return try Value(from: decoder) } catch {
            throw ServiceError((describeDecodingError(error).map { $0 + "; " } ?? "") + expectation)
        }
    }

    package func decodeIfValid<Value: Decodable>(_: Value.Type) -> Value? { try? decoder.map(Value.init(from:)) }

    private func describeDecodingError(_ error: any Error) -> String? {
        func name(_ path: [any CodingKey]) -> String {
            String(path.map { key in key.intValue.map { "[\($0)]" } ?? ".\(key.stringValue)" }.joined().dropFirst())
        }
        switch error as? DecodingError {
        case .keyNotFound(let key, let context): return "\(name(context.codingPath + [key])): missing"
        case .typeMismatch(let type, let context), .valueNotFound(let type, let context):
            let words = ["String": "a string", "Bool": "true or false", "Array": "a list", "Dictionary": "an object"]
            let expected = words[String("\(type)".prefix { $0 != "<" })] ?? "a number"
            return context.codingPath.isEmpty ? nil : "\(name(context.codingPath)): must be \(expected)"
        case .dataCorrupted(let context) where !context.codingPath.isEmpty:
            return "\(name(context.codingPath)): invalid value"
        default:
            // The decoder does not say which number it could not convert.
            let fields = decodeIfValid([String: WholeNumberCheck].self) ?? [:]
            return fields.filter(\.value.isUnfit).keys.min().map { "\($0): must be a whole number from 0" }
        }
    }

    /// Rejects the fields that `read` does not consume.
    func readFields<Value>(_ read: (inout ObjectReader) throws(RequestError) -> Value) throws(ServiceError)
        -> Value
    {
        do throws(RequestError) {
            let json = if let parsed { parsed } else { try ParsedJSON(bytes) }
            var fields = try ObjectReader(json: json)
            fields.ignore("by", "reason")
            let value = try read(&fields)
            try fields.rejectUnreadFields()
            return value
        } catch {
            throw ServiceError(error)
        }
    }
}

private struct WholeNumberCheck: Decodable {
    let isUnfit: Bool

    init(from decoder: any Decoder) {
        isUnfit = (try? Double(from: decoder)).map { Int(exactly: $0) ?? -1 < 0 } ?? false
    }
}

/// Decodes from any JSON value.
package struct IgnoredValue: Decodable {
    package init(from decoder: any Decoder) {}
}
