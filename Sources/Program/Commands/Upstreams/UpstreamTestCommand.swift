internal import AdminTypes
internal import Canaries
internal import Node
internal import NodeServices
internal import Primitives

func testUpstream(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(1...1, "the name of one upstream")[0]
    let client = try AdminClient(arguments)
    var request = CanaryTestRequest()
    (request.from, request.to, request.by) = (arguments.text("from"), arguments.text("to"), operatorName)
    guard arguments.has("every-node") else {
        let answer = try await test(name, request, client, arguments)
        try arguments.printResult(answer) {}
        return answer.canaries.allSatisfy(\.passed) ? 0 : 1
    }
    var (all, failed) = (CanariesAnswer?.none, [String]())
    for node in try client.call(Endpoints.nodes).nodes.map(\.name) {
        if !arguments.has("json") {
            Output.writeLine("\(request.node == nil ? "" : "\n")node         \(printable(node))")
        }
        request.node = node
        do {
            var answer = try await test(name, request, client, arguments)
            if !answer.canaries.allSatisfy(\.passed) { failed.append(node) }
            answer.canaries.insert(contentsOf: all?.canaries ?? [], at: 0)
            all = answer
        } catch let failure as CommandFailure where failure.exitStatus == 1 {
            Output.writeError(failure.text)
            failed.append(node)
        }
    }
    if let all { try arguments.printResult(all) {} }
    if !failed.isEmpty { Output.writeError("the test failed on \(failed.joinedAsList())") }
    return failed.isEmpty ? 0 : 1
}

/// Sends the canaries of one node, and prints their steps until each has a result.
private func test(_ name: String, _ request: CanaryTestRequest, _ client: AdminClient, _ arguments: Arguments)
    async throws
    -> CanariesAnswer
{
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
    return answer
}
