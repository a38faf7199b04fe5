internal import Primitives

enum PlaceholderSyntax: Hashable, Sendable {
    /// A fixed set of strings, sorted by their bytes. Where several match, the longest one is used.
    case literal([[UInt8]])
    /// `%recipient.name%`, `%recipient%`, `%recipient_email%` and the like.
    case mailgun
    /// `{{name}}` and `{{{name}}}`.
    case braces

    /// The limit for one placeholder, in bytes.
    static let maximumLength = 256
    /// The most distinct placeholders that a text or a request may have.
    static let maximumCount = 1000

    init(_ names: some Sequence<String>) {
        self = .literal(
            Set(names.map { Array($0.utf8) }).filter { !$0.isEmpty }.sorted { $0.lexicographicallyPrecedes($1) })
    }

    fileprivate var firstBytes: FirstBytes {
        switch self {
        case .mailgun: return .one(0x25)
        case .braces: return .one(0x7b)
        case .literal(let names):
            guard let first = names.first?[0] else { return .empty }
            if names.last?[0] == first { return .one(first) }
            var table = [Bool](repeating: false, count: 256)
            for name in names { table[Int(name[0])] = true }
            return .several(table: table)
        }
    }

    /// The length of the placeholder at the start of the text, if there is one.
    fileprivate func matchLength(_ text: ArraySlice<UInt8>, _ comparisons: inout Int) -> Int? {
        comparisons += 1
        switch self {
        case .literal(let names): return PlaceholderSyntax.longestMatchLength(of: names[...], in: text, &comparisons)
        case .mailgun:
            guard text.starts(with: "%recipient".utf8), let end = text.dropFirst().firstIndex(of: 0x25) else {
                return nil
            }
            let name = text[..<end].dropFirst("%recipient".utf8.count)
            let isVariable = name.first == 0x2e && name.allSatisfy { $0 >= 0x20 }
            let isBuiltIn = ["", "_email", "_name", "_fname", "_lname"].contains { name.elementsEqual($0.utf8) }
            return isVariable || isBuiltIn ? end + 1 - text.startIndex : nil
        case .braces:
            guard text.starts(with: "{{".utf8) else { return nil }
            let end = text.indices.dropLast().first { text[$0] == 0x7d && text[$0 + 1] == 0x7d }
            comparisons += (end ?? text.endIndex) - text.startIndex
            guard let end else { return nil }
            let isTriple = text.starts(with: "{{{".utf8) && text[end...].starts(with: "}}}".utf8)
            return end + (isTriple ? 3 : 2) - text.startIndex
        }
    }

    /// The length of the longest name that starts the text. A binary search for each byte keeps this fast with many names.
    private static func longestMatchLength(
        of names: ArraySlice<[UInt8]>, in text: ArraySlice<UInt8>, _ comparisons: inout Int
    )
        -> Int?
    {
        var (names, found) = (names, nil as Int?)
        for (depth, byte) in text.enumerated() {
            func firstIndex(above limit: Int) -> Int {
                names.partitioningIndex { depth < $0.count && $0[depth] > limit }
            }
            names = names[firstIndex(above: Int(byte) - 1)..<firstIndex(above: Int(byte))]
            guard let shortest = names.first else { break }
            comparisons += 1
            if shortest.count == depth + 1 { found = depth + 1 }
        }
        return found
    }
}

/// The bytes with which a placeholder can start. Usually there is only one, which is much faster to find.
private enum FirstBytes {
    case empty
    case one(UInt8)
    case several(table: [Bool])

    func firstIndex(in text: ArraySlice<UInt8>) -> Int? {
        switch self {
        case .empty: nil
        // The pointer does not outlive the closure.
        case .one(let byte): text.withUnsafeBytes { $0.firstIndex(of: byte, from: 0) }.map { text.startIndex + $0 }
        case .several(let table): text.firstIndex { table[Int($0)] }
        }
    }
}

/// Splits a text of any length into placeholders and what lies between them.
struct PlaceholderReader: Sendable {
    enum Piece {
        case text(ArraySlice<UInt8>)
        case placeholder([UInt8])
    }

    private let syntax: PlaceholderSyntax
    private let firstBytes: FirstBytes
    private var source: EncodedContentReader
    private var buffer: ArraySlice<UInt8> = []
    private var hasMore = true
    private var bytesRead = 0
    private var comparisonCount = 0
    private var placeholderCount = 0

    /// The work so far, in the units of `MailRequest.processingCost`.
    var processingCost: Int { comparisonCount + 16 * placeholderCount }

    init(_ file: EncodedContent, _ syntax: PlaceholderSyntax) {
        self.syntax = syntax
        firstBytes = syntax.firstBytes
        source = EncodedContentReader(file)
    }

    /// Throws if the comparisons far exceed the bytes read, as in a text where a long placeholder almost matches at every byte.
    func checkComparisonLimit(_ field: String) throws(RequestError) {
        guard comparisonCount > 16 * bytesRead + (64 << 10) else { return }
        throw RequestError(
            .tooLarge, field, "has too many incomplete placeholders: use names that differ from the surrounding text")
    }

    /// The next text or placeholder; nil at the end.
    mutating func next() -> Piece? {
        while hasMore, buffer.count <= PlaceholderSyntax.maximumLength {
            var bytes = Array(buffer)
            hasMore = source.read(into: &bytes)
            bytesRead += bytes.count - buffer.count
            buffer = bytes[...]
        }
        // A placeholder that starts after this point may continue in the next piece.
        let limit = buffer.endIndex - (hasMore ? PlaceholderSyntax.maximumLength : 0)
        var index = buffer.startIndex
        while index < limit {
            index = firstBytes.firstIndex(in: buffer[index..<limit]) ?? limit
            guard index < limit else { break }
            if let length = syntax.matchLength(
                buffer[index...].prefix(PlaceholderSyntax.maximumLength), &comparisonCount)
            {
                guard index == buffer.startIndex else { break }
                placeholderCount += 1
                defer { buffer = buffer.dropFirst(length) }
                return .placeholder(Array(buffer.prefix(length)))
            }
            index += 1
        }
        defer { buffer = buffer[index...] }
        return buffer.isEmpty ? nil : .text(buffer[..<index])
    }
}
