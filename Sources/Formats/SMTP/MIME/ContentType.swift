/// A parsed Content-Type field: `type/subtype; name="value"` (RFC 2045 §5.1).
struct ContentType {
    /// In lower case, `text/plain` when there is none.
    var type = "text/plain"
    private var parameters: [(name: String, value: String)] = []

    init(_ value: String?) {
        guard let value else { return }
        let text = Array(value.utf8)
        var position = text.firstIndex(of: 0x3b) ?? text.count
        type = ContentType.word(text[..<position]).lowercased()
        while position < text.count, parameters.count < 16 {
            let start = position + 1
            guard let equals = text[start...].firstIndex(of: 0x3d) else { return }
            let name = ContentType.word(text[start..<equals]).lowercased()
            let (found, next) = ContentType.value(text, from: equals + 1)
            parameters.append((name, found))
            position = text[next...].firstIndex(of: 0x3b) ?? text.count
        }
    }

    func parameter(_ name: String) -> String? { parameters.first { $0.name == name }?.value }

    private static func word(_ text: ArraySlice<UInt8>) -> String {
        String(decoding: text.filter { !isBlank($0) && $0 != 0x28 && $0 != 0x29 }, as: UTF8.self)
    }

    private static func value(_ text: [UInt8], from start: Int) -> (String, next: Int) {
        var position = start
        while position < text.count, isBlank(text[position]) { position += 1 }
        var value: [UInt8] = []
        guard position < text.count, text[position] == 0x22 else {
            while position < text.count, text[position] != 0x3b, !isBlank(text[position]) {
                value.append(text[position])
                position += 1
            }
            return (String(decoding: value, as: UTF8.self), position)
        }
        position += 1
        while position < text.count, text[position] != 0x22 {
            if text[position] == 0x5c, position + 1 < text.count { position += 1 }
            value.append(text[position])
            position += 1
        }
        return (String(decoding: value, as: UTF8.self), min(position + 1, text.count))
    }
}
