internal import Primitives

/// One `Authentication-Results` field (RFC 8601), in lower case.
///
/// The parser accepts Microsoft's form too, which lacks the server's name, and has empty values and bare domains.
struct AuthenticationResults {
    struct Check {
        let method: String
        let result: String
        let properties: [String: String]

        /// The domain for which a passed DKIM or DMARC check vouches.
        var provenDomain: String? {
            guard result == "pass" else { return nil }
            switch method {
            case "dmarc": return properties["header.from"]
            case "dkim": return properties["header.d"] ?? properties["header.i"]?.split(atLast: "@")?.after
            default: return nil
            }
        }
    }

    /// The authserv-id; nil if the field has none.
    let server: String?
    let checks: [Check]

    init(_ field: String) {
        let clauses = Self.withoutFreeText(field.lowercased()).split(bytes: ";").map { $0.split(bytes: " ") }
        server = clauses.first?.first.flatMap { $0.contains(bytes: "=") ? nil : $0 }
        checks = clauses.compactMap { words in
            guard let (method, result) = words.first?.split(atFirst: "="), (1...16).contains(result.utf8.count),
                result.utf8.allSatisfy({ (0x61...0x7a).contains($0) })
            else { return nil }
            let properties = words.dropFirst().compactMap { $0.split(atFirst: "=") }.map { ($0.before, $0.after) }
            return Check(method: method, result: result, properties: Dictionary(properties) { first, _ in first })
        }
    }

    /// Removes comments and quoted strings, in which a server may repeat text that the sender chose.
    private static func withoutFreeText(_ field: String) -> String {
        var (kept, rest) = ([UInt8](), field.utf8[...])
        var (commentDepth, isQuoted) = (0, false)
        while let byte = rest.popFirst() {
            switch Unicode.Scalar(byte) {
            case "\\": rest = rest.dropFirst()
            case "\"": isQuoted.toggle()
            case _ where isQuoted: break
            case "(": commentDepth += 1
            case ")" where commentDepth > 0:
                commentDepth -= 1
                kept.append(0x20)
            default: if commentDepth == 0 { kept.append(isBlank(byte) ? 0x20 : byte) }
            }
        }
        return String(decoding: kept, as: UTF8.self)
    }
}
