package import MailHistory
package import NodeServices
internal import Primitives
internal import SQLiteDatabase

/// Serves the requests that a peer's `HistoryCopyRound` and `ErasureSweeper` send.
extension NodeServices {
    private static let rowsPerPage = 1000

    package func exportSegments(_ query: Query<HistoryPageParameter>) async throws(ServiceError) -> [String: MailHistory
        .SegmentPosition]
    {
        let day = try query.day
        return try await export { files throws(DatabaseError) in try files.segmentPositions(of: day) }
    }

    package func exportTotals(_ query: Query<HistoryPageParameter>) async throws(ServiceError) -> [SegmentTotals] {
        let (day, journals) = (try query.day, try query.journals)
        return try await export { files throws(DatabaseError) in try files.totals(of: journals, day: day) }
    }

    package func exportRows(_ query: Query<HistoryPageParameter>) async throws(ServiceError) -> SegmentRows {
        let (day, journals) = (try query.day, try query.journals)
        guard let after = query[.after].flatMap({ Int64($0) }) else {
            throw ServiceError("after: expected the key of a row")
        }
        let page = try await requireHistory().runOnExportThread { files throws(DatabaseError) in
            try files.rows(of: journals, day: day, after: after, limit: NodeServices.rowsPerPage)
        }.unwrapHistoryRead()
        guard let page else {
            throw ServiceError("the history of \(MailHistory.date(of: day)) is gone or damaged", .conflict)
        }
        return page
    }

    /// Loads the erasures, then runs `work` on a thread that may block.
    func withErasures<Value: Sendable>(
        _ work: @escaping @Sendable (Erasures) -> Value
    ) async throws(ServiceError) -> Value {
        guard let follower = storage.historyEvenIfDisabled else {
            throw ServiceError("this node records no erasures", .notFound)
        }
        return try await follower.runOnExportThread { history throws(DatabaseError) in
            try history.erasures.load()
            return work(history.erasures)
        }.unwrapHistoryRead()
    }

    private func export<Body: Sendable>(
        _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Body
    ) async throws(ServiceError) -> Body {
        try await requireHistory().runOnExportThread(work).unwrapHistoryRead()
    }
}

extension Query<HistoryPageParameter> {
    fileprivate var day: Int {
        get throws(ServiceError) {
            guard let day = self[.day].flatMap({ UInt16($0) }) else {
                throw ServiceError("day: expected days since 1970")
            }
            return Int(day)
        }
    }

    fileprivate var journals: [ULID] {
        get throws(ServiceError) {
            let names = (self[.journals] ?? "").split(separator: ",")
            let ids = names.compactMap { ULID(text: $0) }
            guard ids.count == names.count else { throw ServiceError("journals: expected ids, separated by commas") }
            return ids
        }
    }
}
