/// A pattern for a whole text: `*` matches any octets and `?` one octet. ASCII letters match in either case.
package struct Glob: Hashable, Sendable, CustomStringConvertible {
    private let pattern: [UInt8]

    package init(_ text: String) { pattern = Array(text.utf8) }

    package var description: String { String(decoding: pattern, as: UTF8.self) }

    /// Takes linear time for a trailing `*`, and at worst time proportional to the product of both lengths.
    package func matches<Text: Collection<UInt8>>(_ text: Text) -> Bool {
        var index = text.startIndex
        var position = 0
        // The backtracking point: the pattern position after the last `*`, and the text index last tried for it.
        var retry: (position: Int, index: Text.Index)?
        while index < text.endIndex {
            if position < pattern.count, pattern[position] == UInt8(ascii: "*") {
                position += 1
                retry = (position, index)
            } else if position < pattern.count, Glob.matchesByte(pattern[position], text[index]) {
                position += 1
                text.formIndex(after: &index)
            } else if let last = retry {
                position = last.position
                index = text.index(after: last.index)
                retry = (position, index)
            } else {
                return false
            }
        }
        return pattern[position...].allSatisfy { $0 == UInt8(ascii: "*") }
    }

    private static func matchesByte(_ pattern: UInt8, _ byte: UInt8) -> Bool {
        if pattern == byte || pattern == UInt8(ascii: "?") { return true }
        let letter = pattern | 0x20
        return (0x61...0x7a).contains(letter) && letter == byte | 0x20
    }
}
