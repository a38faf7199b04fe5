internal import SMTP

/// The header of a raw MIME message, after the repairs that need no configuration.
struct RawHeader: Sendable {
    /// Whole lines, without the empty one.
    let bytes: [UInt8]

    init(_ message: MessagePart) throws(RequestError) {
        // The end of a malformed header is known only after repair, so ever longer prefixes are tried.
        for length in [4 << 10, 256 << 10, ContentCollector.maximumHeader] {
            let prefix = message.file.prefix(2 * length)
            // Only the whole message shows whether its lines end in CR.
            guard prefix.count < 2 * length || prefix.dropLast().contains(0x0a) else { continue }
            let header = HeaderSection(ofStuffed: DotStuffing.stuffed(RawHeader.repaired(prefix)), limit: length)
            guard !header.isCut else { continue }
            bytes = header.bytes
            return
        }
        throw RequestError(
            .tooLarge, message.field, "the header is larger than \(ContentCollector.maximumHeader >> 20) MiB")
    }

    init(bytes: [UInt8]) { self.bytes = bytes }

    static func repaired(_ message: [UInt8]) -> [UInt8] {
        MessageRepair.repaired(message, defaults: MessageRepair.Defaults(domain: "", author: nil))
    }

    /// The unfolded fields whose lower-case name is wanted. Bytes that are not UTF-8 are read as Latin-1.
    func fields(_ isWanted: (String) -> Bool) -> [NamedValue] {
        var fields: [(name: String, value: [UInt8])] = []
        var isInside = false
        var rest = bytes[...]
        while let end = rest.firstIndex(of: 0x0a) {
            let line = rest[..<end].prefix { $0 != 0x0d }
            rest = rest[(end + 1)...]
            if line.first == 0x20 || line.first == 0x09 {
                if isInside { fields[fields.count - 1].value += line }
            } else if let colon = line.firstIndex(of: 0x3a) {
                let name = String(decoding: line[..<colon], as: UTF8.self).trimmingBlanks
                isInside = isWanted(name.lowercased())
                if isInside { fields.append((name, Array(line[(colon + 1)...]))) }
            }
        }
        return fields.map { name, value in
            let text = String(validating: value, as: UTF8.self)
            return (name, (text ?? String(decoding: Charset.utf8(fromLatin1: value), as: UTF8.self)).trimmingBlanks)
        }
    }

    func mailboxes(_ name: String) throws(RequestError) -> [Mailbox] {
        let key = name.lowercased()
        return try Mailbox.list(fields { $0 == key }.map(\.value), name)
    }
}
