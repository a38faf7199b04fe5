extension JSON {
    private static let maximumDepth = 32

    /// Reads a document of unknown structure; nil if it is not JSON, or exceeds the limits. The order of members is lost, and a value
    /// that does not decode, such as a string with invalid UTF-8, is `absent`.
    ///
    /// - Parameter decode: Calls `JSONDecoder` on the bytes, so that this module needs no Foundation.
    package init?(_ bytes: [UInt8], maximumValues: Int = .max, decode: (Decoded.Type) throws -> Decoded) {
        let size = JSONComplexity(of: bytes)
        guard size.valueCount <= maximumValues, size.depth <= JSON.maximumDepth, let decoded = try? decode(Decoded.self)
        else { return nil }
        self = decoded.value
    }

    /// A wrapper instead of making `JSON` decodable, so that no caller can bypass the limits.
    package struct Decoded: Decodable {
        fileprivate let value: JSON

        package init(from decoder: any Decoder) throws {
            let container = try decoder.singleValueContainer()
            if container.decodeNil() {
                value = .null
            } else if let text = try? container.decode(String.self) {
                value = .text(text)
            } else if let number = try? container.decode(Double.self) {
                // A long id would lose digits as a `Double`.
                value = (abs(number) < 0x1p53 ? nil : try? container.decode(Int64.self))?.json ?? number.json
            } else if let object = try? container.decode([String: Decoded].self) {
                value = .members(object.map { ($0, $1.value) })
            } else if let items = try? container.decode([Decoded].self) {
                value = .list(items.map(\.value))
            } else {
                value = (try? container.decode(Bool.self)).map(JSON.bool) ?? .absent
            }
        }
    }
}
