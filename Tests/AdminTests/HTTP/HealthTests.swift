import Node
import TestSupport
import Testing

@testable import Admin
@testable import HTTP

@Suite("The health listener", .timeLimited)
struct HealthTests {
    private func answer(_ method: String, _ path: String, _ source: FixedSource = FixedSource()) async -> HTTPResponse {
        await HealthAPI(source.features).answer(HTTPRequest(method: method, path: path))
    }

    @Test("health, readiness and metrics need no token")
    func known() async {
        #expect(await answer("GET", "/healthz").status == 200)
        #expect(await answer("GET", "/readyz").status == 200)
        let metrics = await answer("GET", "/metrics")
        #expect(metrics.status == 200 && metrics.contentType.hasPrefix("text/plain; version=0.0.4"))
    }

    @Test("a blocked event loop is a 503 that needs no task", arguments: ["/healthz", "/readyz", "/metrics"])
    func blockedLoop(path: String) {
        let source = FixedSource()
        let request = HTTPRequest(method: "GET", path: path)
        #expect(HealthAPI(source.features).immediateAnswer(to: request)?.status == (path == "/healthz" ? 200 : nil))
        source.state.withLock { $0.loopDelay = .seconds(6) }
        #expect(HealthAPI(source.features).immediateAnswer(to: request)?.status == 503)
        #expect(AdminAPI(source.features, requestOrigin: .unixSocket).immediateAnswer(to: request)?.status == 503)
    }

    @Test("readiness is 404 while the node drains, and 503 with the problem's name while it cannot take mail")
    func readiness() async {
        let source = FixedSource()
        source.state.withLock { $0.status.state = .draining }
        let drained = await answer("GET", "/readyz", source)
        #expect(drained.status == 404 && String(decoding: drained.body, as: UTF8.self).hasPrefix("draining\n"))
        source.state.withLock {
            $0.status.state = .serving
            $0.status.isReady = false
            $0.status.problems = [
                Problem(.diskLow, severity: .degraded, summary: "s", effect: "e", automaticAction: "b", remedy: ["y"])
            ]
        }
        let refused = await answer("GET", "/readyz", source)
        #expect(refused.status == 503 && String(decoding: refused.body, as: UTF8.self).contains("disk-low"))
    }

    @Test(
        "everything else is a 404 that tells nothing",
        arguments: [
            ("GET", "/"), ("GET", "/api/v1/status"), ("POST", "/api/v1/queue/actions"), ("POST", "/healthz"),
            ("GET", "/healthz/"), ("GET", "/../healthz"), ("DELETE", "/metrics"), ("GET", ""),
        ])
    func rest(_ method: String, _ path: String) async {
        let response = await answer(method, path)
        #expect(response.status == 404 && response.body.isEmpty)
    }
}
