/// Handlebars' white space control: removes the white space beside `~`, and the line of a block tag, comment or partial
/// that has nothing else on it.
extension [Token] {
    mutating func stripWhitespace(removesLines: Bool) {
        for index in indices {
            guard case .tag(var tag) = self[index] else { continue }
            if tag.stripsWhitespaceBefore { _ = trim(at: index - 1, fromEnd: true, while: Scanner.isSpace) }
            if tag.stripsWhitespaceAfter { _ = trim(at: index + 1, fromEnd: false, while: Scanner.isSpace) }
            guard removesLines, tag.kind != .value, tag.kind != .raw, isAloneOnLine(at: index) else { continue }
            tag.indent = trim(at: index - 1, fromEnd: true) { $0 == 0x20 || $0 == 0x09 }
            self[index] = .tag(tag)
            var hasEnded = false
            _ = trim(at: index + 1, fromEnd: false) { byte in
                defer { hasEnded = byte == 0x0a }
                return !hasEnded && Scanner.isSpace(byte)
            }
        }
    }

    private func isAloneOnLine(at index: Int) -> Bool {
        func endsLine(_ neighbour: Int, isOutermost: Bool, _ space: (ArraySlice<UInt8>) -> [UInt8]) -> Bool {
            guard indices.contains(neighbour) else { return true }
            guard case .content(let content) = self[neighbour] else { return false }
            let space = space(content.original)
            return space.contains(0x0a) || isOutermost && space.count == content.original.count
        }
        return endsLine(index - 1, isOutermost: index == 1) { [UInt8]($0.reversed().prefix(while: Scanner.isSpace)) }
            && endsLine(index + 1, isOutermost: index + 2 == count) { [UInt8]($0.prefix(while: Scanner.isSpace)) }
    }

    /// Trims one end of the content token at this index, and returns the removed bytes.
    private mutating func trim(at index: Int, fromEnd: Bool, while matches: (UInt8) -> Bool) -> [UInt8] {
        guard indices.contains(index), case .content(var content) = self[index] else { return [] }
        let bytes = content.bytes
        let count = fromEnd ? bytes.reversed().prefix(while: matches).count : bytes.prefix(while: matches).count
        content.bytes = fromEnd ? bytes.dropLast(count) : bytes.dropFirst(count)
        self[index] = .content(content)
        return [UInt8](fromEnd ? bytes.suffix(count) : bytes.prefix(count))
    }
}
