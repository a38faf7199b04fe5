internal import Primitives

/// The value of a rule, ban or suppression record: a list of tagged strings. Tag numbers must never change; other
/// versions skip those that they do not know.
struct RecordFields: Sendable {
    enum Tag: UInt64, CaseIterable {
        case by = 1
        /// When the record was written, in milliseconds since 1970.
        case at = 2
        case reason = 3
        case upstream = 4
        case action = 5
        /// The address in its original case.
        case address = 6
        case cause = 7
        case user = 8
        case client = 9
        case broadcast = 10
        case list = 11
        case tag = 12
        case content = 13
        case traffic = 14
        /// Whether Baton set a rule by itself: `true` or `false`.
        case automatic = 15
    }

    private var texts: [UInt64: String] = [:]

    init() {}

    /// Nil if the bytes are malformed or empty.
    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        do throws(MalformedBytes) {
            while !reader.isAtEnd { texts[try reader.readVarint()] = try reader.readText() }
        } catch {
            return nil
        }
        if texts.isEmpty { return nil }
    }

    subscript(_ tag: Tag) -> String {
        get { texts[tag.rawValue] ?? "" }
        set { texts[tag.rawValue] = newValue.isEmpty ? nil : newValue }
    }

    var scope: SenderScope? {
        var scope = SenderScope(
            user: self[.user], client: self[.client], to: self[.address], broadcast: self[.broadcast])
        scope?.list = texts[Tag.list.rawValue]
        scope?.tag = texts[Tag.tag.rawValue]
        scope?.content = texts[Tag.content.rawValue]
        scope?.traffic = SenderScope.Traffic(rawValue: self[.traffic])
        return scope
    }

    mutating func set(_ scope: SenderScope) {
        let values: [Tag: String?] = [
            .user: scope.user, .client: scope.client, .address: scope.to, .broadcast: scope.broadcast,
            .list: scope.list,
            .tag: scope.tag, .content: scope.content, .traffic: scope.traffic?.rawValue,
        ]
        for (tag, value) in values { self[tag] = value ?? "" }
    }

    var at: WallTime {
        get { WallTime(milliseconds: Int64(self[.at]) ?? 0) }
        set { self[.at] = String(newValue.milliseconds) }
    }

    var bytes: [UInt8] {
        var writer = ByteWriter()
        for (tag, text) in texts.sorted(by: { $0.key < $1.key }) { writer.writeField(tag, Array(text.utf8)) }
        return writer.bytes
    }
}

extension String {
    /// The first `limit` characters, with anything but printable ASCII replaced by `?`, for use in an SMTP reply.
    func printableASCII(_ limit: Int) -> String {
        String(
            String.UnicodeScalarView(
                unicodeScalars.prefix(limit).map { $0.isASCII && $0.value >= 0x20 && $0.value != 0x7f ? $0 : "?" }))
    }
}
