internal import ClusterHistory
internal import NodeServices
internal import Platform
internal import Primitives

extension AdminClient {
    /// Requests a report, which may take minutes. On a terminal it shows the progress meanwhile.
    func longReport(_ endpoint: Endpoint<Query<ReportParameter>, WithRefusals<ReportAnswer>>, limit: Int?) throws
        -> [UInt8]
    {
        try longRequest("counting") { client, token in
            try client.responseBody(from: endpoint.query(.limit, limit.map { "\($0)" }).query(.progress, token))
        }
    }

    /// Waits for a request for as long as the node responds, and shows the progress that it records under the token.
    func longRequest(_ activity: String, _ send: @escaping @Sendable (AdminClient, _ token: String) throws -> [UInt8])
        throws -> [UInt8]
    {
        let token = hexadecimal(randomBytes(8))
        let result = Mailbox<Result<[UInt8], any Error>>()
        var patient = self
        patient.timeout = .days(1)
        let request = SystemThread("request") { [patient] in result.put(Result { try send(patient, token) }) }
        var (received, hasShownProgress) = ([Result<[UInt8], any Error>](), false)
        defer { if hasShownProgress { Output.showProgress("") } }
        while result.receive(into: &received, within: 1), received.isEmpty {
            guard let done = try progress(of: token) else { continue }
            Output.showProgress("\(activity): \(Int(min(max(0, done), 1) * 100)) %")
            hasShownProgress = true
        }
        request.join()
        return try received[0].get()
    }

    /// Nil if it is unknown. Throws if the node does not answer, which the request itself would not notice.
    private func progress(of token: String) throws -> Double? {
        do {
            return try call(Endpoints.reportProgress[token]).done
        } catch let failure as CommandFailure where failure.exitStatus != 3 {
            // The request's own response will have the error.
            return nil
        }
    }
}
