package import HTTP
internal import MailHistory
package import NodeServices
internal import Primitives
internal import SQLiteDatabase

/// Serves the requests that a peer's `HistoryRound` and `ErasureSweeper` send.
extension NodeServices {
    private static let rowsPerPage = 1000
    private static let erasuresPerPage = 5000

    package func exportHistory(_ request: RoutedRequest) async throws(ServiceError) -> HTTPResponse {
        switch request.parameter {
        case "overview": return .json(try await requireHistory().overview().fromHistory())
        case "committed": return .json(await journals.committedOffsets(ownedOnly: false))
        case "erasures":
            // Served even while the history is off. The page is empty if the peer's digest shows that it has the same entries.
            let (after, digest) = (request.value("after") ?? "", request.value("digest"))
            return .json(
                try await withErasures {
                    $0.digest == digest ? [] : $0.entries(after: after, limit: NodeServices.erasuresPerPage)
                })
        case "segments":
            let day = try request.day
            return try await export { files throws(DatabaseError) in try files.segments(of: day) }
        case "totals":
            let (day, journals) = (try request.day, try request.journals)
            return try await export { files throws(DatabaseError) in try files.totals(of: journals, day: day) }
        case "rows":
            let (day, journals) = (try request.day, try request.journals)
            guard let after = request.value("after").flatMap({ Int64($0) }) else {
                throw ServiceError("after: expected the key of a row")
            }
            let page = try await requireHistory().export { files throws(DatabaseError) in
                try files.rows(of: journals, day: day, after: after, limit: NodeServices.rowsPerPage)
            }.fromHistory()
            guard let page else {
                throw ServiceError("the history of \(MailHistory.date(of: day)) is gone or damaged", .conflict)
            }
            return .json(page)
        default: throw ServiceError("no such route: GET \(request.path)", .notFound)
        }
    }

    /// Loads the erasures, then runs `work` on a thread that may block.
    func withErasures<Value: Sendable>(
        _ work: @escaping @Sendable (Erasures) -> Value
    ) async throws(ServiceError) -> Value {
        guard let follower = storage.historyFiles else {
            throw ServiceError("this node records no erasures", .notFound)
        }
        return try await follower.export { history throws(DatabaseError) in
            try history.erasures.load()
            return work(history.erasures)
        }.fromHistory()
    }

    private func export<Body: Encodable & Sendable>(
        _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Body
    ) async throws(ServiceError) -> HTTPResponse {
        .json(try await requireHistory().export(work).fromHistory())
    }
}

extension RoutedRequest {
    fileprivate var day: Int {
        get throws(ServiceError) {
            guard let day = value("day").flatMap({ UInt16($0) }) else {
                throw ServiceError("day: expected days since 1970")
            }
            return Int(day)
        }
    }

    fileprivate var journals: [ULID] {
        get throws(ServiceError) {
            let names = (value("journals") ?? "").split(separator: ",")
            let ids = names.compactMap { ULID(text: $0) }
            guard ids.count == names.count else { throw ServiceError("journals: expected ids, separated by commas") }
            return ids
        }
    }
}
