internal import Canaries
internal import Node
internal import NodeServices

func testUpstream(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(1...1, "the name of one upstream")[0]
    let client = try AdminClient(arguments)
    var request = CanaryTestRequest()
    (request.from, request.to, request.by) = (arguments.text("from"), arguments.text("to"), operatorName)
    var answer = try client.call(Endpoints.testUpstream[name], request)
    for (index, started) in answer.canaries.enumerated() {
        var printed: Set<String> = []
        func show(_ lines: [String]) {
            for line in lines where !arguments.has("json") && printed.insert(line).inserted {
                Output.writeLine(printable(line))
            }
        }
        show(
            (index > 0 ? [""] : []) + [
                "canary       \(started.id) through \(name) to \(started.seed ?? request.to ?? "")"
            ])
        repeat {
            try await Task.sleep(for: .milliseconds(300))
            guard let canary = try client.call(Endpoints.canaries[name]).canaries.first(where: { $0.id == started.id })
            else {
                throw CommandFailure("later tests have replaced this canary; see: baton upstreams show \(name)")
            }
            answer.canaries[index] = canary
            show(CanaryText.steps(canary, timeoutSeconds: answer.timeoutSeconds))
        } while answer.canaries[index].result == CanaryOutcome.pending.rawValue
    }
    try arguments.printResult(answer) {}
    return answer.canaries.allSatisfy(\.passed) ? 0 : 1
}
