internal import EventLoop
internal import Node
internal import Primitives

extension NodeHost {
    private static let deliveryReportRetries = 20

    /// See `FeedbackGateway`. Call it on the loop.
    func applyToKeptMail(_ matches: [RecipientReport]) async -> [KeptVerdict] {
        var verdicts = matches.map { _ in KeptVerdict.tryAgain }
        for round in 0...NodeHost.deliveryReportRetries where verdicts.contains(.tryAgain) && !isStopped {
            // Most causes of `.tryAgain`, such as an uncommitted frame or a takeover, last only milliseconds.
            if round > 0, await (try? loop.sleep(until: Clock.instant() + .milliseconds(50))) == nil { break }
            var local: [Int] = []
            for index in matches.indices where verdicts[index] == .tryAgain {
                if let owner = withNode({ $0.owner(deciding: matches[index]) }) {
                    verdicts[index] = .askOwner(owner)
                } else {
                    local.append(index)
                }
            }
            for start in stride(from: 0, to: local.count, by: 200) {
                let batch = local[start...].prefix(200)
                let answers = await runCommands(to: batch.map { index in { .report($0, matches[index]) } })
                for (index, answer) in zip(batch, answers) { verdicts[index] = KeptVerdict(answer) }
            }
        }
        return verdicts
    }
}
