internal import Cluster
internal import ClusterStatus
internal import Primitives
internal import Submission

/// A channel's unresolved alerts. They are stored so that their resolution is still sent after all nodes restart.
struct OpenAlerts: ClusterRecordValue {
    static let kind = "alert-open"

    /// The channel's id.
    var recordName: String
    private(set) var keys: [Alert.Key] = []
    /// For as many of the keys as there is room for. 0.4.0 stored none.
    private var summaries: [String]?

    init(recordName: String, _ alerts: [Alert] = []) {
        self.recordName = recordName
        keys = alerts.map(\.key)
        summaries = alerts.map { $0.summary.truncated(toBytes: 200) }
        while recordWrite.value.count > ClusterRecords.maximumValueBytes {
            if summaries?.popLast() == nil { keys.removeLast() }
        }
    }

    func alerts(at now: WallTime) -> [Alert] {
        keys.enumerated().map { index, key in
            let summary =
                summaries?.dropFirst(index).first ?? (key.subject.isEmpty ? key.name : "\(key.name) of \(key.subject)")
            return Alert(key: key, summary: summary, started: now.milliseconds)
        }
    }
}
