package import Cluster
internal import FoundationEssentials

package protocol ClusterRecordValue: Codable, Sendable {
    /// The record type, which is the part of a record's key before the slash.
    static var kind: String { get }
    /// The part of the record's key after `kind` and the slash.
    var recordName: String { get }
}

extension ClusterRecordValue {
    package static var recordKeyPrefix: String { kind + "/" }

    /// Nil for a record that this version does not understand.
    package init?(_ record: ClusterRecord) {
        guard let value = try? JSONDecoder().decode(Self.self, from: Data(record.value)),
            record.key == Self.recordKeyPrefix + value.recordName
        else { return nil }
        self = value
    }

    package var recordWrite: RecordWrite {
        do {
            return RecordWrite(key: Self.recordKeyPrefix + recordName, value: Array(try JSONEncoder().encode(self)))
        } catch {
            preconditionFailure("strings and integers can always be encoded: \(error)")
        }
    }

    package var removalWrite: RecordWrite { RecordWrite(key: Self.recordKeyPrefix + recordName, value: nil) }
}
