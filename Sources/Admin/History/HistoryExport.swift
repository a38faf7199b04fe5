internal import HTTP
internal import MailHistory
internal import Primitives
internal import Relay

/// The responses to a peer's `HistoryRound` and `ErasureSweeper`.
extension NodeServices {
    private static let rowsPerPage = 1000
    private static let erasuresPerPage = 5000

    func exportHistory(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        switch request.parameter {
        case "overview": return .json(try await requireHistory().overview().fromHistory())
        case "committed": return .json(await sweeper?.relay.committedOffsets() ?? [:])
        case "erasures":
            // Also while the history is off. A peer that sends the digest of the same entries gets none.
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
                throw BadRequest("after: expected the key of a row")
            }
            return try await export { files throws(DatabaseError) -> SegmentRows in
                guard let page = try files.rows(of: journals, day: day, after: after, limit: NodeServices.rowsPerPage)
                else { throw .unavailable("the file of \(MailHistory.date(of: day)) is gone or damaged") }
                return page
            }
        default: throw BadRequest("no such route: GET \(request.path)", status: 404)
        }
    }

    func compactForPeer() async -> HTTPResponse {
        await sweeper?.relay.compactOwnedJournals()
        return .text("")
    }

    /// Runs on a thread that may block, once the erasures are loaded.
    func withErasures<Value: Sendable>(
        _ work: @escaping @Sendable (Erasures) -> Value
    ) async throws(BadRequest) -> Value {
        guard let follower else { throw BadRequest("this node records no erasures", status: 404) }
        return try await follower.export { history throws(DatabaseError) in
            try history.erasures.load()
            return work(history.erasures)
        }.fromHistory()
    }

    private func export<Body: Encodable & Sendable>(
        _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Body
    ) async throws(BadRequest) -> HTTPResponse {
        .json(try await requireHistory().export(work).fromHistory())
    }
}

extension HTTPRequest {
    fileprivate var day: Int {
        get throws(BadRequest) {
            guard let day = value("day").flatMap({ UInt16($0) }) else {
                throw BadRequest("day: expected days since 1970")
            }
            return Int(day)
        }
    }

    fileprivate var journals: [ULID] {
        get throws(BadRequest) {
            let names = (value("journals") ?? "").split(separator: ",")
            let ids = names.compactMap { ULID(text: $0) }
            guard ids.count == names.count else { throw BadRequest("journals: expected ids, separated by commas") }
            return ids
        }
    }
}
