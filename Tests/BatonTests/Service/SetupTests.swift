import Relay
import Testing

@testable import Configuration
@testable import baton

@Suite("baton setup")
struct SetupTests {
    private func plan() -> ClusterPlan {
        var plan = ClusterPlan()
        plan.hosts = ["a.example.com", "10.0.0.2", "c.example.com"]
        plan.secret = "c2VjcmV0IHNlY3JldCBzZWNyZXQ="
        plan.upstream = "smtp.example.com:587"
        return plan
    }

    @Test("an invitation brings the whole plan; what is none is refused")
    func invitation() throws {
        #expect(try ClusterPlan(invitation: plan().invitation) == plan())
        for text in ["", "rubbish", "e30=", ClusterPlan().invitation] {
            #expect(throws: UsageError.self) { try ClusterPlan(invitation: text) }
        }
    }

    @Test("what it writes is a configuration of that host, whatever was typed")
    func configuration() throws {
        var plan = plan()
        plan.user = #"a "quoted" \\ user"#
        plan.passwordFile = "/etc/baton/password"
        plan.relayFrom = ["10.0.0.0/8"]
        let text = plan.configuration(of: "10.0.0.2", hostname: "b.example.com", directory: "/etc/baton", data: "/data")
        let reading = Configuration.read(Array(text.utf8))
        // Files that are not on this machine apart.
        #expect(reading.errors.allSatisfy { $0.description.contains("File") })
        #expect(text.contains(#"name: "node-10-0-0-2""#) && text.contains(#"advertise: "10.0.0.2:7400""#))
        #expect(text.contains(#"user: "a \"quoted\" \\\\ user""#))
        let alone = ClusterPlan().configuration(
            of: nil, hostname: "a.example.com", directory: "/etc/baton", data: "/data")
        let single = Configuration.read(Array(alone.utf8))
        #expect(single.errors == [] && single.configuration?.cluster.listen == nil)
        #expect(single.configuration?.upstreams.isEmpty == true)
    }

    @Test("behind a balancer a node listens to it, and tells it whether it is ready")
    func balancer() {
        var plan = plan()
        plan.balancer = "10.0.0.9"
        let text = plan.configuration(of: "10.0.0.2", hostname: "b.example.com", directory: "/etc/baton", data: "/data")
        let configuration = Configuration.read(Array(text.utf8)).configuration
        #expect(text.contains(#"0.0.0.0:2525", tls: "off", proxyProtocol: ["10.0.0.9"]"#))
        #expect(configuration?.health.listen != nil)
    }
}
