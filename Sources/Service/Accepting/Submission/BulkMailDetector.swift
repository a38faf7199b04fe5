internal import Journal
internal import Primitives

/// Recognises bulk mail, so that a hold for a bad list can spare its sender's other mail, and so that unsubscribes apply.
package struct BulkMailDetector: Sendable {
    /// A message or a request with this many recipients is bulk mail, whatever its header says.
    package static let bulkRecipientThreshold = 20
    /// RFC 2919, RFC 2369 §3.2, RFC 2076 §3.9.
    static let bulkHeaderNames = ["list-id", "list-unsubscribe", "precedence"].map { Array($0.utf8) }

    private let routingFieldNames: [[UInt8]]

    /// - Parameter routed: The names of the fields that stay, because routes match on them.
    init(keeping routed: [[UInt8]] = []) { self.routingFieldNames = routed }

    /// Removes these fields from the collected ones. Returns `StoredField.bulk` and `.unsubscribable`, where they apply.
    func extractMarkers(from fields: inout [[UInt8]], recipients: Int) -> [[UInt8]] {
        var isBulk = recipients >= Self.bulkRecipientThreshold
        var list = ""
        var hasUnsubscribeField = false
        fields.removeAll { field in
            let name = Array(field.prefix { $0 != 0x3a })
            guard Self.bulkHeaderNames.contains(name) else { return false }
            let value = String(decoding: field.dropFirst(name.count + 1), as: UTF8.self).lowercased()
            if name.elementsEqual("list-id".utf8) {
                list = (value.split(atLast: "<")?.after ?? value).trimmingScalars { $0 == ">" || $0 == " " }
            }
            if name.elementsEqual("list-unsubscribe".utf8) { hasUnsubscribeField = true }
            if !name.elementsEqual("precedence".utf8) || ["bulk", "list"].contains(where: { value.hasPrefix($0) }) {
                isBulk = true
            }
            return !routingFieldNames.contains(name)
        }
        guard isBulk else { return [] }
        return [StoredField.bulk.encodedField(list)]
            + (hasUnsubscribeField ? [StoredField.unsubscribable.encodedField("")] : [])
    }
}
