internal import HTTP
internal import MailHistory
internal import Primitives
internal import Relay

/// The responses to a peer's `HistoryRound`.
extension NodeServices {
    private static let rowsPerPage = 1000
    private static let erasuresPerPage = 5000

    func exportHistory(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        let history = try requireHistory()
        switch request.parameter {
        case "overview": return .json(try await history.overview().fromHistory())
        case "erasures":
            let after = request.value("after") ?? ""
            return try await export { $0.erasures.entries(after: after, limit: NodeServices.erasuresPerPage) }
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
