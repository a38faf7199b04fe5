internal import Configuration
package import Node
package import NodeServices
internal import Primitives
internal import Submission

/// Finds API keys whose networks include a load balancer that hides its HTTP clients. Such a key works from anywhere.
package struct VoidNetworkLimits: ProblemSource, Sendable {
    private static let excludingAdvice =
        "name only networks without the balancer, whose applications connect to the nodes directly"
    private static let forwardingAdvice =
        "make the balancer terminate TLS and add X-Forwarded-For, and then list it in http.trustedProxies"

    private let services: NodeServices

    package init(_ services: NodeServices) { self.services = services }

    /// Refuses a new limit. An unchanged one passes, so that the key's other settings can still be changed.
    func check(_ key: SendingKey, replacing old: SendingKey? = nil) throws(ServiceError) {
        guard Set(key.terms?.networks ?? []) != Set(old?.terms?.networks ?? []),
            let balancer = services.process.currentConfiguration.balancer(voiding: key.terms?.networks ?? [])
        else { return }
        throw ServiceError(
            "networks: they include the load balancer \(balancer), whose address all its HTTP clients have, so the key "
                + "would work from anywhere; nothing was changed. Either \(Self.excludingAdvice); or \(Self.forwardingAdvice). "
                + "An application that uses only SMTP can have this limit as a user: baton user add")
    }

    package func reportStatus(in status: inout NodeStatus) async { status.problems += await problems() }

    package func problems() async -> [Problem] {
        let configuration = services.process.currentConfiguration
        guard !configuration.balancersHidingAPIClients.isEmpty else { return [] }
        let keys = await services.recordValues(SendingKey.self).sorted { $0.name < $1.name }
        let problems = keys.compactMap { key in
            configuration.balancer(voiding: key.terms?.networks ?? []).map { problem(of: key.name, balancer: $0) }
        }
        return Array(problems.prefix(20))
    }

    private func problem(of name: String, balancer: AddressRange) -> Problem {
        Problem(
            .networkLimitVoid, severity: .warning, subject: name,
            summary:
                "the networks of the key \(name) include the load balancer \(balancer), which hides its HTTP clients",
            effect: "the key works over HTTP from anywhere that can reach the balancer",
            automaticAction: "accepts those requests",
            remedy: [
                .step(Self.excludingAdvice, run: "baton key add \(name.shellQuoted) --replace --network CIDR"),
                .step("or \(Self.forwardingAdvice)", run: "baton reload"),
            ])
    }
}
