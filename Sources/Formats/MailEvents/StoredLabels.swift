internal import Journal
internal import Primitives

/// Converts between an application's labels and the metadata of events.
///
/// A label is stored as `name=value`. Where that form is ambiguous, a `StoredField.metadata` repeats it after its type and the
/// length of its name, as in `json 5 order={"id":7}`.
extension MessageFacts.Pair {
    package var label: String { "\(name)=\(value)" }

    /// The value of the `StoredField.metadata`; nil if the label is enough. Baton uses the name `batch_id` itself.
    package var unambiguousEncoding: String? {
        guard isJSON || name == "batch_id" || name.contains(bytes: "=") else { return nil }
        return "\(isJSON ? "json" : "text") \(name.utf8.count) \(label)"
    }

    private init?(exactForm: String) {
        let parts = exactForm.split(bytes: " ", maxSplits: 2, omittingEmptySubsequences: false)
        guard parts.count == 3, let length = UInt16(parts[1]).map(Int.init) else { return nil }
        self.init(
            String(decoding: parts[2].utf8.prefix(length), as: UTF8.self),
            String(decoding: parts[2].utf8.dropFirst(length + 1), as: UTF8.self), isJSON: parts[0] == "json")
    }

    /// - Parameter tags: They are also stored as labels, which the metadata must not repeat.
    static func metadata(in fields: [[UInt8]], besides tags: [String]) -> [Self] {
        let exact = Dictionary(StoredField.metadata.values(in: fields).compactMap(Self.init).map { ($0.label, $0) }) {
            $1
        }
        var tags = tags
        return StoredField.label.values(in: fields).compactMap { label in
            if let pair = exact[label] { return pair }
            guard let (name, value) = label.split(atFirst: "="), name != "batch_id" else { return nil }
            guard name == "tag" || name == "category", let index = tags.firstIndex(of: value) else {
                return Self(name, value)
            }
            tags.remove(at: index)
            return nil
        }
    }

    /// The metadata in a header field of Postmark or Amazon SES.
    var metadataInField: [Self] {
        let prefix = "x-pm-metadata-"
        if name.lowercased().hasPrefix(prefix) { return [Self(String(name.dropFirst(prefix.count)), value)] }
        guard name.lowercased() == "x-ses-message-tags" else { return [] }
        return value.split(bytes: ",").compactMap { $0.trimmingScalars { $0 == " " }.split(atFirst: "=") }.map {
            Self($0, $1)
        }
    }
}
