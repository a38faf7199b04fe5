internal import Primitives

/// Replaces `${NAME}` and `${NAME:-default}` in a configuration's strings. It works on parsed values and does not scan
/// what it inserts, so a variable cannot add a setting.
struct VariableExpansion {
    let report: ConfigurationReport
    let lookUp: (String) -> String?
    /// How many more bytes may be inserted.
    var remainingByteBudget = 1 << 20

    mutating func expand(_ value: inout JSON5, at path: String = "") {
        switch value.kind {
        case .string(let text): value.kind = .string(expanded(text, path, value.position))
        case .array(var items):
            for index in items.indices { expand(&items[index], at: "\(path)[\(index)]") }
            value.kind = .array(items)
        case .object(var members):
            for (index, member) in members.enumerated() {
                expand(&members[index].value, at: (path.isEmpty ? "" : path + ".") + member.key.prefix(255))
            }
            value.kind = .object(members)
        case .null, .boolean, .number: break
        }
    }

    private mutating func expanded(_ text: String, _ path: String, _ place: JSON5.TextPosition) -> String {
        func failing(_ reason: String) -> String {
            report.addError(path, place, reason)
            return text
        }
        let parts = text.split(bytes: "${", omittingEmptySubsequences: false)
        var result = parts.first ?? ""
        for (previous, part) in zip(parts, parts.dropFirst()) {
            if previous.utf8.last == UInt8(ascii: "$") {
                result += "{" + part
                continue
            }
            let (reference, rest) = part.split(atFirst: "}") ?? ("", "")
            let words = reference.split(bytes: ":-", maxSplits: 1, omittingEmptySubsequences: false)
            guard let name = words.first, !name.isEmpty,
                name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") })
            else { return failing("expected ${NAME} or ${NAME:-default}; for a literal ${, write $${") }
            guard let value = lookUp(name) ?? words.dropFirst().first else {
                return failing(
                    "the environment variable \(name) is unset or empty; set it, or write ${\(name):-default}")
            }
            remainingByteBudget -= value.utf8.count
            guard remainingByteBudget >= 0 else {
                return failing("variables add more than 1 MiB to the file; shorten \(name)")
            }
            result += value + rest
        }
        return result
    }
}
