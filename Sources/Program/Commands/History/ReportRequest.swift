internal import EventLoop
internal import History
internal import NodeServices
internal import Platform
internal import Primitives

extension AdminClient {
    /// Requests a report, which may take minutes. On a terminal it shows the progress meanwhile.
    func longReport(_ endpoint: Endpoint<Query<ReportParameter>, WithRefusals<ReportAnswer>>, limit: Int?) throws
        -> [UInt8]
    {
        let token = hexadecimal(randomBytes(8))
        let result = Mailbox<Result<[UInt8], any Error>>()
        var patient = self
        patient.timeout = .days(1)
        let request = SystemThread("report") { [patient] in
            result.put(
                Result {
                    try patient.responseBody(
                        from: endpoint.query(.limit, limit.map { "\($0)" }).query(.progress, token))
                })
        }
        var (received, hasShownProgress) = ([Result<[UInt8], any Error>](), false)
        defer { if hasShownProgress { Output.showProgress("") } }
        while result.receive(into: &received, within: 1), received.isEmpty {
            guard let done = try progress(ofReport: token) else { continue }
            Output.showProgress("counting: \(Int(min(max(0, done), 1) * 100)) %")
            hasShownProgress = true
        }
        request.join()
        return try received[0].get()
    }

    /// Nil if it is unknown. Throws if the node does not answer, which the report itself would not notice.
    private func progress(ofReport token: String) throws -> Double? {
        do {
            return try call(Endpoints.reportProgress[token]).done
        } catch let failure as CommandFailure where failure.exitStatus != 3 {
            // The report's own response will have the error.
            return nil
        }
    }
}
