internal import ClusterStatus
package import HTTP
internal import NodeServices
internal import Primitives

/// Health checks and metrics, which need no token. On `health.listen` every other request gets an empty 404.
package struct HealthAPI: HTTPService {
    private static let paths: Set<String> = ["/healthz", "/readyz", "/metrics"]
    /// The event loop counts as blocked after this delay. One iteration normally takes milliseconds.
    private static let blockedLoopThreshold = Duration.seconds(5)

    private let subsystems: NodeSubsystems
    private let describesProblems: Bool
    private var services: NodeServices { subsystems.services }

    /// - Parameter describesProblems: For the Unix socket only, because the descriptions name addresses and users.
    package init(_ features: NodeSubsystems, describesProblems: Bool = false) {
        (subsystems, self.describesProblems) = (features, describesProblems)
    }

    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        head.method == "GET" && HealthAPI.paths.contains(head.path) ? nil : .text("", status: 404)
    }

    /// Responds to `/healthz` without the event loop or a task, so other requests cannot delay it. While the loop is blocked,
    /// all three paths get 503 here, because `/readyz` and `/metrics` would otherwise wait for it.
    package func immediateAnswer(to request: HTTPRequest) -> HTTPResponse? {
        guard HealthAPI.paths.contains(request.path) else { return nil }
        let delay = services.state.loopDelay
        if delay >= HealthAPI.blockedLoopThreshold {
            return .text("the event loop has not run for \(delay.shortDescription)\n", status: 503)
        }
        return request.path == "/healthz" ? .text("ok\n") : nil
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        if let refusal = refusal(of: request) { return refusal }
        return await response(to: request) ?? .text("", status: 404)
    }

    /// The response for a health or metrics path; nil for any other path.
    func response(to request: HTTPRequest) async -> HTTPResponse? {
        if let response = immediateAnswer(to: request) { return response }
        return switch request.path {
        case "/readyz": await readiness()
        case "/metrics": await metrics()
        default: nil
        }
    }

    /// 200 while the node accepts mail, 404 while it drains (HAProxy then sends no new sessions), otherwise 503. Balancers
    /// call it twice a second, so it contacts no other node.
    private func readiness() async -> HTTPResponse {
        let (status, facts) = await subsystems.status()
        let isDraining = status.state == .draining || status.state == .drained
        var text = isDraining ? "draining\n" : status.isReady ? "ready\n" : "not ready\n"
        for problem in AdminAPI.locallyKnownClusterStatus(status, facts).problems {
            guard describesProblems else {
                text += ([problem.name] + (problem.includes ?? []).map(\.name)).map { "\($0)\n" }.joined()
                continue
            }
            text += "\(problem.name)  \(problem.summary)\n"
            if let says = problem.says { text += "  it says \(says)\n" }
            text += "  effect  \(problem.effect)\n"
            text += "  baton   \(problem.automaticAction)\n  you     \(problem.remedy)\n"
            for part in problem.includes ?? [] { text += "  also    \(part.name)  \(part.summary)\n" }
        }
        return .readiness(text, status: isDraining ? 404 : status.isReady ? 200 : 503)
    }

    private func metrics() async -> HTTPResponse {
        let (status, facts) = await subsystems.status()
        let clocks = await services.clockOffsets(status, facts)
        let text = Metrics.render(
            status, facts, AdminAPI.locallyKnownClusterStatus(status, facts, clocks: clocks), clocks: clocks,
            requests: subsystems.sending.requestCounts.all, events: await services.state.eventServices().log.counts,
            wrongTokens: subsystems.wrongTokens.count)
        return HTTPResponse(contentType: "text/plain; version=0.0.4; charset=utf-8", body: Array(text.utf8))
    }
}
