internal import HTTP
internal import ListFiles
internal import NodeServices
internal import QueueControl

struct SuppressionTotals: Codable {
    struct RejectedRow: Codable {
        var line: Int
        var address: String
        var text: String
    }

    var dryRun = false
    var added = 0
    var changed = 0
    var removed = 0
    var refused: [RejectedRow] = []
    var kept: Int?
    /// Only for imports: the number of rows skipped for lack of an opt-out, and how the file was interpreted.
    var leftOut: Int?
    var columns: [ImportFile.ColumnInterpretation]?
}

/// Sends a long list in several requests, each committed by a majority of nodes. If one fails, the earlier ones stay in effect.
struct SuppressionBatchSender: Sendable {
    private struct Batch {
        let range: Range<Int>
        let addresses: Set<String>
        let response: BackgroundJob<SuppressionsChangeAnswer>
    }

    /// The node checks one request while it stores the other. More would only delay its lookups for mail.
    private static let maximumInFlight = 2

    private let endpoint: Endpoint<SuppressionsRequest, SuppressionsChangeAnswer>
    private let client: AdminClient
    /// The fields that all requests share.
    private var emptyRequest = SuppressionsRequest([])
    private let totalEntryCount: Int
    private var sentCount = 0
    var result: SuppressionTotals

    init(
        _ endpoint: Endpoint<SuppressionsRequest, SuppressionsChangeAnswer>, _ client: AdminClient,
        _ arguments: Arguments,
        totalEntryCount: Int
    ) {
        self.endpoint = endpoint
        self.client = client
        self.totalEntryCount = totalEntryCount
        result = SuppressionTotals(dryRun: arguments.has("dry-run"))
        emptyRequest.reason = arguments.text("reason")
        emptyRequest.until = arguments.text("until")
        emptyRequest.by = operatorName
        emptyRequest.dryRun = result.dryRun
    }

    mutating func send(_ entries: some RandomAccessCollection<SuppressionsRequest.Entry>, lines: [Int]? = nil) throws {
        var inFlight: [Batch] = []
        var begin = 0
        while begin < entries.count {
            let (request, body) = encode(Array(entries.dropFirst(begin).prefix(SuppressionText.maximumBatchSize)))
            let addresses = request.canonicalAddresses
            // The first request goes alone, so that nothing is changed if it fails. The entries of a repeated address go in order.
            while inFlight.count >= (sentCount == 0 ? 1 : Self.maximumInFlight)
                || inFlight.contains(where: { !$0.addresses.isDisjoint(with: addresses) })
            {
                try finish(inFlight.removeFirst(), lines: lines)
            }
            let response = BackgroundJob { [client, endpoint] in try client.call(endpoint, json: body) }
            let end = begin + request.suppressions.count
            inFlight.append(Batch(range: begin..<end, addresses: addresses, response: response))
            begin = end
        }
        for batch in inFlight { try finish(batch, lines: lines) }
    }

    /// Halves the batch until it fits a request, because providers' exports can have long reasons.
    private func encode(_ entries: [SuppressionsRequest.Entry]) -> (request: SuppressionsRequest, body: [UInt8]) {
        var request = emptyRequest
        request.suppressions = entries
        var body = request.jsonBytes
        while body.count > HTTPServer.Options().maximumBody, request.suppressions.count > 1 {
            request.suppressions.removeLast(request.suppressions.count / 2)
            body = request.jsonBytes
        }
        return (request, body)
    }

    private mutating func finish(_ batch: Batch, lines: [Int]?) throws {
        let begin = batch.range.lowerBound
        do {
            let change = try batch.response.value()
            result.added += change.added
            result.changed += change.changed
            result.removed += change.removed
            if let kept = change.kept { result.kept = (result.kept ?? 0) + kept }
            for refused in change.refused {
                let line = lines.map { $0[begin + refused.index] } ?? sentCount + refused.index + 1
                result.refused.append(.init(line: line, address: refused.address, text: refused.text))
            }
        } catch let failure as CommandFailure where sentCount > 0 && !result.dryRun {
            let next = lines?[begin...].min().map { "from line \($0)" } ?? "after the first \(groupedDigits(sentCount))"
            throw CommandFailure(
                "\(failure.text); the earlier entries were applied, so continue \(next)", exitStatus: failure.exitStatus
            )
        }
        sentCount += batch.range.count
        if totalEntryCount > SuppressionText.maximumBatchSize { Output.showProgress(sentCount, of: totalEntryCount) }
    }

    mutating func report(_ arguments: Arguments, withLines: Bool) throws -> Int32 {
        result.refused.sort { $0.line < $1.line }
        try arguments.printResult(result) {
            for refused in result.refused {
                let place = withLines ? "line \(refused.line): " : ""
                let name = refused.text.contains(refused.address) ? "" : "\(refused.address): "
                Output.writeError("\(place)\(name)\(refused.text)")
            }
            let totals = SuppressionText.changeSummary(
                result.added, result.changed, result.removed, result.refused.count, kept: result.kept)
            Output.writeLine(result.dryRun ? "dry run, nothing was changed; the result would be: \(totals)" : totals)
        }
        return result.refused.isEmpty ? 0 : 1
    }
}
