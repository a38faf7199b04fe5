internal import FoundationEssentials
internal import Primitives
package import Routing
internal import SMTP

/// Finds the control fields that only their provider may get (`ops/docs/reference/failover.md`).
package enum ControlFieldDetector {
    /// - Parameter content: The start of a message, including the whole header.
    static func providers(inStuffed content: [UInt8]) -> [ControlProvider] {
        let found = HeaderReader(content, in: content.indices, lineEndings: .crlf).compactMap {
            provider(ofField: content[$0.name], value: content[$0.value])
        }
        return ControlProvider.allCases.filter(found.contains)
    }

    /// Nil if the field does no harm at another provider. A value that Baton cannot read counts as harmful.
    package static func provider(ofField name: ArraySlice<UInt8>, value: ArraySlice<UInt8>) -> ControlProvider? {
        guard let field = ControlField(name: name) else { return nil }
        // Libraries write long values as encoded words, and fold them anywhere, even inside a name.
        let text = EncodedWordDecoder.decoded(String(decoding: value, as: UTF8.self)).utf8.filter { $0 > 0x20 }
        guard !text.isEmpty else { return nil }
        return switch field {
        case .mailgunRecipientVariables: .mailgun
        case .mailgunTestMode: isOff(text) ? nil : .mailgun
        case .sendGridOptions: mayHave(["to", "sub", "section"], in: text) ? .sendgrid : nil
        case .mandrillMergeVariables: .mandrill
        case .brevoTestMode: isOff(text) ? nil : .brevo
        case .sparkPostOptions: mayHave(["cc", "bcc", "archive"], in: text) ? .sparkpost : nil
        }
    }

    private static func isOff(_ flag: [UInt8]) -> Bool {
        ["no", "false", "0", "off"].contains(String(lowercasing: flag[...]))
    }

    private static let maximumDepth = 32

    /// False only for a JSON object in which these members are absent or empty.
    private static func mayHave(_ names: [String], in json: [UInt8]) -> Bool {
        // PHP writes an empty object as a list.
        if json.elementsEqual("[]".utf8) { return false }
        guard JSONComplexity(of: json).depth <= maximumDepth,
            let members = try? JSONDecoder().decode(FilledMembers.self, from: Data(json))
        else { return true }
        return names.contains(where: members.names.contains)
    }
}

/// The lower-case names of the members of a JSON object that are not null, `[]` or `{}`. Libraries write unset members like that.
private struct FilledMembers: Decodable {
    private struct Name: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    /// More members than any provider defines. Examining each is slow.
    private static let maximumMembers = 100

    let names: [String]

    init(from decoder: any Decoder) throws {
        let object = try decoder.container(keyedBy: Name.self)
        let all = object.allKeys
        guard all.count <= Self.maximumMembers else {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "too many members"))
        }
        names = try all.filter { name in
            if try object.decodeNil(forKey: name) { return false }
            if let list = try? object.nestedUnkeyedContainer(forKey: name) { return !list.isAtEnd }
            return (try? object.nestedContainer(keyedBy: Name.self, forKey: name))?.allKeys.isEmpty != true
        }.map { $0.stringValue.lowercased() }
    }
}
