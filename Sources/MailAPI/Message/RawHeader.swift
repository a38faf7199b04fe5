internal import SMTP

/// The header of a raw MIME message, after the repairs that need no configuration.
struct RawHeader {
    /// Dot-stuffed.
    let stuffed: [UInt8]

    init(_ message: BodyFile) throws(RequestError) {
        var reader = BodyFileReader(message)
        var start: [UInt8] = []
        var hasMore = true
        // The end of a malformed header is known only after repair, so ever longer prefixes are tried.
        for length in [4 << 10, 256 << 10, ContentCollector.maximumHeader] {
            while hasMore, start.count < 2 * length { hasMore = reader.read(into: &start) }
            let prefix = Array(start.prefix(2 * length))
            // Only the whole message shows whether its lines end in CR.
            guard prefix.count < 2 * length || prefix.dropLast().contains(0x0a) else { continue }
            let repaired = MessageRepair.repaired(prefix, defaults: MessageRepair.Defaults(domain: "", author: nil))
            let header = HeaderSection(ofStuffed: DotStuffing.stuffed(repaired), limit: length)
            guard !header.isCut else { continue }
            stuffed = DotStuffing.stuffed(header.bytes)
            return
        }
        throw RequestError(.tooLarge, "raw", "the header is larger than \(ContentCollector.maximumHeader >> 20) MiB")
    }

    /// The values of all fields with this name, still folded.
    func values(_ name: String) -> [String] {
        HeaderSection.places(of: Array(name.lowercased().utf8), inStuffed: stuffed).map { place in
            String(decoding: stuffed[place].drop { $0 != 0x3a }.dropFirst().dropLast(2), as: UTF8.self)
        }
    }

    func mailboxes(_ name: String) throws(RequestError) -> [Mailbox] { try Mailbox.list(values(name), name) }
}
