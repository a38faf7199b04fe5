import Node
import Primitives
import Routing
import SMTP

func upstreamResult(_ code: Int, _ enhanced: String, _ text: String, at stage: Stage) -> UpstreamResult {
    let reply = Reply(code, EnhancedCode(leading: Array(enhanced.utf8)), text: Array(text.utf8))
    return UpstreamResult(reply.isPermanent ? .failed(reply) : .deferred(reply), at: stage)
}

/// For tests with the sending service `main` and its fallback `spare`.
protocol TwoTiers {}

extension TwoTiers {
    func tiers(_ change: (inout NodeConfiguration) -> Void = { _ in }) -> NodeProbe {
        NodeProbe("main", "spare") {
            $0.routes = [Route(upstreams: ["main"])]
            $0.routes[0].fallback = [["spare"]]
            $0.upstreams[0].isAuthoritative = false
            $0.bounces.send = false
            change(&$0)
        }.started()
    }

    /// Submits a message and answers its transactions. Returns the upstreams that were tried.
    @discardableResult
    func send(
        _ probe: NodeProbe, from sender: String = "shop@a.example", to recipient: String, main: UpstreamResult,
        spare: UpstreamResult = .delivered
    ) throws -> [String] {
        let id = probe.submit(from: sender, to: recipient).id
        var tried: [String] = []
        while true {
            while let wanted = probe.wanted.first { try probe.connect(wanted) }
            guard let transaction = probe.runningTransactions.first(where: { $0.message == id }) else { return tried }
            tried.append(probe.upstream(of: transaction))
            probe.end(transaction, tried.last == "main" ? main : spare)
        }
    }

    /// Lets time pass, and answers all transactions. Returns the upstreams that were tried.
    @discardableResult
    func answer(_ probe: NodeProbe, for time: Duration, main: UpstreamResult, spare: UpstreamResult = .delivered)
        throws -> [String]
    {
        var tried: [String] = []
        let end = probe.now.instant + time
        while true {
            while let wanted = probe.wanted.first { try probe.connect(wanted) }
            if let transaction = probe.runningTransactions.first {
                tried.append(probe.upstream(of: transaction))
                probe.end(transaction, tried.last == "main" ? main : spare)
            } else if probe.now.instant < end {
                probe.advance(.seconds(time > .minutes(1) ? 5 : 1))
            } else {
                return tried
            }
        }
    }
}
