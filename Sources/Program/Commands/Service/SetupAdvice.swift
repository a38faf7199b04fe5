internal import Configuration
internal import Primitives

/// What the operator has to do after `baton setup` has written its files.
struct SetupAdvice {
    let draft: SetupDraft
    let files: SetupFiles
    /// The deployment before the change; nil if there was none, or it was invalid.
    let before: Deployment?
    let after: Deployment
    /// The node that the data directory belonged to before the change.
    let owner: String?

    private var arguments: Arguments { draft.options.arguments }
    private var plan: ClusterPlan { ClusterPlan(draft.options.file) }
    private var data: String { after.configuration.node.dataDirectory }
    private var nodeOption: String { files.isForService ? "" : " --config \(files.configurationPath.shellQuoted)" }

    /// The owner of the data directory if it has another name, as the standalone node that the package started has.
    var formerNode: String? { plan.host == nil || owner == after.configuration.node.name ? nil : owner }

    private var invites: Bool { plan.host != nil && (owner == nil || formerNode != nil || arguments.has("hosts")) }

    /// Whether `config apply` brings the whole change to the other hosts. It keeps their certificates and addresses.
    private var isShared: Bool {
        get throws {
            guard let former = draft.former?.text, !arguments.has("certificate-file") else { return false }
            let new = draft.options.file.text
            return try former.adoptingSharedSettings(of: new).difference(to: new).isEmpty
        }
    }

    /// How to put the change into effect on this host; nil if the step for the other hosts does that too.
    func stepForThisHost(isJoining: Bool) throws -> String? {
        if let formerNode, !files.isForService {
            return "\(data) has the queue of the node \(formerNode); give the new node its own directory with --data"
        }
        if arguments.has("from-postfix") {
            let start = formerNode == nil ? "" : "; start the node with: baton setup --start"
            return "for the cut-over, see postfix.md in the manual" + start
        }
        guard formerNode == nil, AdminClient.local(data).isAnswering,
            before?.configuration.changesForNextStart(to: after.configuration).isEmpty == true
        else {
            return "to start the node, run: "
                + (files.isForService ? "baton setup --start" : "baton serve" + nodeOption)
        }
        if plan.host != nil, !invites, !isJoining, try isShared { return nil }
        return "to apply the change, run: baton reload" + nodeOption
    }

    func stepsForOtherHosts() throws -> [String] {
        guard plan.host != nil else { return [] }
        var steps: [String] = []
        if invites {
            steps.append(try invitation())
        } else if try isShared {
            let path = files.configurationPath.shellQuoted
            steps.append("to apply the change on all hosts, run: baton config apply \(path)\(nodeOption)")
        } else {
            steps.append("each host has its own name, addresses and certificate: run setup on the others too")
        }
        // A deployment without a balancer has no such configuration.
        if let haproxy = try? after.text(of: "haproxy"), haproxy != (try? before?.text(of: "haproxy")) {
            steps.append("for the balancer's configuration, run: baton setup --print haproxy")
        }
        return steps
    }

    private func invitation() throws -> String {
        guard var invitation = try after.invitation() else { return "configure the other hosts with the same secret" }
        let starts = arguments.has("start")
        if !starts { try invitation.includeSettings(of: draft.unconverted ?? draft.options) }
        let others = plan.hosts.filter { $0 != plan.host }.joined(separator: ", ")
        let zone = after.configuration.node.zone == nil ? "" : " --zone ITS-ZONE"
        let more =
            arguments.text("from-postfix").map { " --from-postfix \($0.shellQuoted)" } ?? (starts ? " --start" : "")
        return """
            once this node runs, run this on \(others) (keep it private: it contains the cluster's secret):

                baton setup \(invitation.text)\(zone)\(more)

            mail is accepted once \(min(3, plan.hosts.count)) nodes are connected; to wait for all nodes, run: baton wait
            """
    }
}
