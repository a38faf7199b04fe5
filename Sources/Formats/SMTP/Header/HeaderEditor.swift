internal import Primitives

/// Adapts the header of a message in wire form to an upstream, piece by piece. The body passes unchanged.
package struct HeaderEditor: Sendable {
    /// Buffering stops at this many bytes, and the rest of a longer header passes unchanged.
    static let maximumBufferedBytes = 1 << 20
    private static let signatureFieldName = Array("dkim-signature".utf8)

    private let defaultFields: [(name: [UInt8], field: [UInt8])]
    private let keepsOneSignature: Bool
    private let replacedFields: [String]
    /// Nil once the header has been returned.
    private var buffer: [UInt8]? = []

    /// Nil if there is nothing to edit.
    ///
    /// - Parameters:
    ///   - defaultFields: Values by field name, which are added to a message without that field.
    ///   - replacedFields: The lower-case names of the fields that the upstream replaces.
    package init?(defaultFields: [String: String], keepsOneSignature: Bool, replacedFields: [String]) {
        guard keepsOneSignature || !defaultFields.isEmpty else { return nil }
        self.defaultFields = defaultFields.sorted { $0.key < $1.key }.map {
            (Array($0.key.lowercased().utf8), Array("\($0.key): \($0.value)\r\n".utf8))
        }
        (self.keepsOneSignature, self.replacedFields) = (keepsOneSignature, replacedFields)
    }

    /// The maximum number of bytes that editing adds to a message.
    package var maximumAddedBytes: Int { defaultFields.reduce(0) { $0 + $1.field.count } }

    /// Consumes a piece of the message, and returns the output for it. The output is empty until the header is complete.
    package mutating func append(_ wire: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        buffer?.append(contentsOf: wire)
        guard let buffer else { return wire }
        var reader = HeaderReader(buffer, in: buffer.indices, lineEndings: .crlf)
        var lastField = 0
        while let field = reader.next() { lastField = field.range.lowerBound }
        if reader.bodyStart != nil { return editAndFlush(upTo: reader.position) }
        // The last field may continue in the next piece.
        return buffer.count < Self.maximumBufferedBytes ? [] : editAndFlush(upTo: lastField)
    }

    /// Returns the output that is still buffered. For a message without a body, that is the whole message.
    package mutating func finish() -> ArraySlice<UInt8> { editAndFlush(upTo: buffer?.count ?? 0) }

    private mutating func editAndFlush(upTo end: Int) -> ArraySlice<UInt8> {
        guard let content = buffer.take() else { return [] }
        var header = Array(content[..<end])
        let signatures =
            keepsOneSignature ? HeaderSection.fieldRanges(of: Self.signatureFieldName, inStuffed: header) : []
        if signatures.count > 1 {
            let author = Originators(ofStuffed: header).authorDomain ?? ""
            let ranks = signatures.map { signatureRank(TagList(field: header[$0]), author: author) }
            // On a tie the first signature is kept: Baton's signatures precede the client's, and an old key's precedes that of its
            // successor, which may not be in the DNS yet.
            let kept = zip(signatures, ranks).max { $0.1 < $1.1 }?.0
            header.removeSubranges(RangeSet(signatures.filter { $0 != kept }))
        }
        let missing = defaultFields.filter { HeaderSection.fieldRanges(of: $0.name, inStuffed: header).isEmpty }
        var output = missing.flatMap(\.field)
        output += header
        output += content[end...]
        return output[...]
    }

    /// Prefers a DMARC-aligned signature, then one that survives the upstream's edits, then RSA (many receivers verify only RSA).
    private func signatureRank(_ tags: TagList, author: String) -> (Int, Int, Int) {
        let domain = tags["d"]?.lowercased() ?? ""
        let isAligned = ".\(author)".hasSuffix(".\(domain)") || domain.hasSuffix(".\(author)")
        let breaks = (tags["h"] ?? "").lowercased().split(bytes: ":").contains(where: replacedFields.contains)
        return (isAligned ? 1 : 0, breaks ? 0 : 1, tags["a"] == "rsa-sha256" ? 1 : 0)
    }
}

extension TagList {
    fileprivate init(field: ArraySlice<UInt8>) {
        self.init(String(decoding: field.drop { $0 != 0x3a }.dropFirst(), as: UTF8.self))
    }
}
