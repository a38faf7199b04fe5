package import Primitives

/// One crash of one node. It is stored as a line of `name=value` fields, in the node's crash file and in a cluster record.
package struct Crash: Hashable, Sendable {
    package struct SuspectItem: Hashable, Sendable {
        package var kind: Activity.Kind
        package var id: ULID
        package var stage: String
        /// For a request or submission, the API key's name or the client's IP address.
        package var client: String?

        package init(_ kind: Activity.Kind, _ id: ULID, stage: String, client: String? = nil) {
            (self.kind, self.id, self.stage, self.client) = (kind, id, stage, client)
        }
    }

    package var node: String
    package var time: WallTime
    package var item: SuspectItem?
    package var version = ""
    package var signal = 0
    package var thread = ""
    /// The stack frames, innermost first, such as `baton+0x1a2b3c`.
    package var stack: [String] = []
    /// The operator has cancelled the item. It stays quarantined, but is no longer reported as a problem.
    package var isCancelled = false

    package init(node: String, time: WallTime, item: SuspectItem?) {
        (self.node, self.time, self.item) = (node, time, item)
    }

    /// Nil if the line is not a crash record. Fields may be missing, because the process may have died while writing it.
    package init?(line: some Collection<UInt8>, node: String) {
        var fields: [String: String] = [:]
        for word in line.split(separator: UInt8(ascii: " ")) {
            guard let (name, value) = String(decoding: word, as: UTF8.self).split(atFirst: "=") else { continue }
            fields[name] = value
        }
        guard let time = fields["time"].flatMap({ Int64($0) }), (0..<1 << 48).contains(time) else { return nil }
        self.init(node: node, time: WallTime(milliseconds: time), item: nil)
        if let kind = fields["kind"].flatMap(Activity.Kind.init), let id = fields["id"].flatMap({ ULID(text: $0) }) {
            item = SuspectItem(kind, id, stage: fields["stage"] ?? "", client: fields["client"])
        }
        version = fields["version"] ?? ""
        signal = fields["signal"].flatMap { Int($0) } ?? 0
        thread = fields["thread"] ?? ""
        stack = fields["stack"]?.split(bytes: ",") ?? []
        isCancelled = fields["cancelled"] != nil
    }

    package var encodedLine: [UInt8] {
        let fields: KeyValuePairs<String, String?> = [
            "version": version, "signal": String(signal), "time": String(time.milliseconds), "thread": thread,
            "kind": item?.kind.rawValue, "stage": item?.stage, "client": item?.client, "id": item?.id.description,
            "cancelled": isCancelled ? "yes" : nil, "stack": stack.isEmpty ? nil : stack.joined(separator: ","),
        ]
        return Array(fields.compactMap { name, value in value.map { "\(name)=\($0)" } }.joined(separator: " ").utf8)
    }

    /// The item's ID, or else an ID derived from the node's name, so that a crash loop uses only one cluster record.
    package var id: ULID {
        var checksum = CRC32C()
        checksum.update(node.utf8)
        return item?.id ?? ULID(high: 0, low: UInt64(checksum.value))
    }

    package var signalName: String {
        [4: "SIGILL", 5: "SIGTRAP", 6: "SIGABRT", 7: "SIGBUS", 8: "SIGFPE", 11: "SIGSEGV"][signal] ?? "signal \(signal)"
    }
}
