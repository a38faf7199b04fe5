internal import Node
internal import Primitives

/// Turns the action and the pages of a problem's kind into requests and links.
extension ProblemAnswer {
    mutating func addActionAndLinks() {
        action = action ?? traits.action.flatMap(request)
        links = traits.pages.map(link)
    }

    private func request(for action: Problem.Traits.Action) -> Action? {
        switch action {
        case .resumeNode: nodes.first.map { Action(label: "Resume \($0)", path: "nodes/\($0)/resume", body: [:]) }
        case .enableUpstream: upstream.map { Action(label: "Enable \($0)", path: "upstreams/\($0)/enable", body: [:]) }
        case .resetUpstream:
            upstream.map {
                let query = provider.map { "?at=\($0.percentEncoded)" } ?? ""
                return Action(
                    label: "Mark as fixed and use \($0) again", path: "upstreams/\($0)/reset\(query)", body: [:])
            }
        }
    }

    private func link(to page: Problem.Traits.Page) -> Link {
        let name = (subject ?? "").percentEncoded
        let (label, url) =
            switch page {
            case .nodes: ("Nodes", "cluster")
            case .quarantine: ("Quarantine", "cluster")
            case .upstreams: ("Upstreams", "router")
            case .domains: ("Domains", "domains")
            case .users: ("Users and keys", "users")
            case .rules: ("Rules for future mail", "queue")
            case .suppressions: ("Suppressions", "suppressions")
            case .webhooks: ("Webhooks", "webhooks")
            case .alertChannels: ("Alert channels", "alerts")
            case .ratesByUser: ("Rates by user", "report?by=user&since=1d")
            case .queuedMail: ("Queued mail", "queue?by=reply")
            case .heldMail: ("Held mail", "queue?state=held")
            case .unconfirmedMail:
                ("Unconfirmed mail", "queue?state=unconfirmed&upstream=\((upstream ?? "").percentEncoded)")
            case .bouncedMail: ("Bounced mail", "mail?state=bounced&since=1d")
            case .refusedMail: ("Refused mail", "mail?state=refused")
            case .refusedMailOfSubject: ("Refused mail", "mail?state=refused&user=\(name)")
            case .settingsOfSubject: ("Settings of \(subject ?? "")", "sender?name=\(name)")
            case .broadcastOfSubject: ("The broadcast", "broadcast/\(name)")
            }
        return Link(label: label, url: "#" + url)
    }
}
