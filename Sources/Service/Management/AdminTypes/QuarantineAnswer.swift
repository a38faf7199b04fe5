package import Node
internal import Primitives

package struct QuarantineAnswer: Codable, Hashable, Sendable {
    package struct Item: Codable, Hashable, Sendable {
        package var id: String
        /// `message`, `broadcast`, `request`, `submission`, or `none` for a crash without an item.
        package var kind: String
        package var client: String?
        package var cancelled: Bool
        package var until: String?
        package var crashes: [CrashAnswer]
    }

    package struct CrashAnswer: Codable, Hashable, Sendable {
        package var node, at, version, signal, thread: String
        package var stage: String?
        package var stack: [String]
    }

    package var items: [Item]

    package init(items: [Item]) { self.items = items }
}

extension QuarantineAnswer.Item {
    package init(_ entry: Quarantine.Entry) {
        self.init(
            id: entry.id.description, kind: entry.item?.kind.rawValue ?? "none", client: entry.item?.client,
            cancelled: entry.isCancelled, until: entry.until?.rfc3339,
            crashes: entry.crashes.map {
                .init(
                    node: $0.node, at: $0.time.rfc3339, version: $0.version, signal: $0.signalName, thread: $0.thread,
                    stage: $0.item?.stage, stack: $0.stack)
            })
    }
}
