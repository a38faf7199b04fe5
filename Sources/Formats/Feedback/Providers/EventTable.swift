internal import Primitives
package import SMTP

/// What each of a provider's event types means. `ops/reference` generates the manual's tables from these.
package struct EventTable: Sendable {
    package enum Meaning: Hashable, Sendable {
        case delivered, complained, unsubscribed
        case deferred(ReportedCause)
        case bounced(ReportedCause)
        /// The event is shown, and has no other effect.
        case recorded(FeedbackKind)
        case ignored
    }

    /// A name is a type with its subtypes, such as `Bounce/Permanent/General`. It may end in ` (no reply)` or ` (5xx)` to apply
    /// only to such events, or in `/*` to apply to unknown subtypes.
    package typealias Row = (meaning: Meaning, names: [String])

    package let rows: [Row]
    private let meanings: [String: Meaning]

    init(_ rows: [Row]) {
        self.rows = rows
        meanings = Dictionary(uniqueKeysWithValues: rows.flatMap { row in row.names.map { ($0, row.meaning) } })
    }

    /// Gives each report the kind and cause of its type. Empty subtypes are left out.
    func classify(_ reports: [(type: [String], event: ReportedEvent)]) -> EventsParseResult {
        guard reports.count <= EventsParseResult.maximumEvents else { return .malformed("too many events") }
        var (events, unknown) = ([ReportedEvent](), [String]())
        for (type, event) in reports {
            let path = type.filter { !$0.isEmpty }.map { $0.truncated(toBytes: 64) }
            let name = path.joined(separator: "/")
            let known = meanings[name + event.replySuffix] ?? meanings[name]
            if known == nil { unknown.append(name) }
            if let event = event.applying(known ?? fallbackMeaning(for: path)) { events.append(event) }
        }
        return .events(events, others: reports.count - events.count, unknown: unknown)
    }

    private func fallbackMeaning(for path: [String]) -> Meaning {
        path.indices.reversed().compactMap { meanings[path[...$0].joined(separator: "/") + "/*"] }.first ?? .ignored
    }

    /// The names of several subtypes of one type.
    static func subtypeNames(_ type: String, _ subtypes: String...) -> [String] { subtypes.map { "\(type)/\($0)" } }
}

extension ReportedEvent {
    /// An event whose kind an `EventTable` has yet to set.
    init(recipient: String) { self.init(.deferred, recipient: recipient) }

    fileprivate var replySuffix: String {
        guard let code else { return enhanced == nil ? " (no reply)" : "" }
        return code >= 500 ? " (5xx)" : ""
    }

    fileprivate func applying(_ meaning: EventTable.Meaning) -> ReportedEvent? {
        var event = self
        switch meaning {
        case .delivered: event.kind = .delivered
        case .complained: event.kind = .complained
        case .unsubscribed: event.kind = .unsubscribed
        case .deferred(let cause): (event.kind, event.cause) = (.deferred, cause)
        case .bounced(let cause): (event.kind, event.cause) = (.bounced, cause)
        case .recorded(let kind): (event.kind, event.cause, event.isOnlyRecorded) = (kind, .unspecified, true)
        case .ignored: return nil
        }
        return event
    }
}
