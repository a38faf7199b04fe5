internal import Configuration
internal import Primitives

/// What the operator has to do after `baton setup` has written its files.
struct SetupAdvice {
    let draft: SetupDraft
    let files: SetupFiles
    /// The deployment before the change; nil if there was none, or it was invalid.
    let previousDeployment: DeploymentRequirements?
    let newDeployment: DeploymentRequirements
    /// The node that the data directory belonged to before the change.
    let dataDirectoryNodeName: String?
    /// See `SetupChange.replacedNodeName`.
    let replacedNodeName: String?

    private var arguments: Arguments { draft.options.arguments }
    private var plan: ClusterPlan { ClusterPlan(draft.options.file) }
    private var dataDirectory: String { newDeployment.configuration.node.dataDirectory }
    private var configOptionSuffix: String {
        files.isUsedBySystemdService ? "" : " --config \(files.configurationPath.shellQuoted)"
    }

    private var needsInvitation: Bool {
        guard plan.ownHost != nil else { return false }
        return dataDirectoryNodeName == nil || replacedNodeName != nil || draft.growsStandaloneNode
            || arguments.has("hosts")
    }

    /// Whether `config apply` brings the whole change to the other hosts. It keeps their certificates and addresses.
    private var isCoveredByConfigApply: Bool {
        get throws {
            guard let former = draft.previousConfiguration?.text, !arguments.has("certificate-file") else {
                return false
            }
            let new = draft.options.file.text
            return try former.adoptingSharedSettings(of: new).difference(to: new).isEmpty
        }
    }

    /// How to put the change into effect on this host; nil if the step for the other hosts does that too.
    func stepForThisHost(isJoining: Bool) throws -> String? {
        if let replacedNodeName, !files.isUsedBySystemdService {
            return
                "\(dataDirectory) has the queue of the node \(replacedNodeName); give the new node its own directory with --data"
        }
        if arguments.has("from-postfix") {
            let start = replacedNodeName == nil ? "" : "; start the node with: baton setup --start"
            return "for the cut-over, see postfix.md in the manual" + start
        }
        guard replacedNodeName == nil, AdminClient.local(dataDirectory).isAnswering,
            previousDeployment?.configuration.changesRequiringRestart(to: newDeployment.configuration).isEmpty == true
        else {
            return "to start the node, run: "
                + (files.isUsedBySystemdService ? "baton setup --start" : "baton serve" + configOptionSuffix)
        }
        if plan.ownHost != nil, !needsInvitation, !isJoining, try isCoveredByConfigApply { return nil }
        return "to apply the change, run: baton reload" + configOptionSuffix
    }

    func stepsForOtherHosts() throws -> [String] {
        guard plan.ownHost != nil else { return [] }
        var steps: [String] = []
        if needsInvitation {
            steps.append(try invitation())
        } else if try isCoveredByConfigApply {
            let path = files.configurationPath.shellQuoted
            steps.append("to apply the change on all hosts, run: baton config apply \(path)\(configOptionSuffix)")
        } else {
            steps.append("each host has its own name, addresses and certificate: run setup on the others too")
        }
        // A deployment without a balancer has no such configuration.
        if let haproxy = try? newDeployment.text(of: "haproxy"),
            haproxy != (try? previousDeployment?.text(of: "haproxy"))
        {
            steps.append("for the balancer's configuration, run: baton setup --print haproxy")
        }
        return steps
    }

    private func invitation() throws -> String {
        guard var invitation = try newDeployment.invitation() else {
            return "configure the other hosts with the same secret"
        }
        let starts = arguments.has("start")
        if !starts { try invitation.includeSettings(of: draft.stateBeforePostfixImport ?? draft.options) }
        let others = plan.hosts.filter { $0 != plan.ownHost }.joined(separator: ", ")
        let zone = newDeployment.configuration.node.zone == nil ? "" : " --zone ITS-ZONE"
        let more =
            arguments.text("from-postfix").map { " --from-postfix \($0.shellQuoted)" } ?? (starts ? " --start" : "")
        let acceptance =
            draft.growsStandaloneNode
            ? "this node keeps its name and data; new mail is deferred until" : "mail is accepted once"
        return """
            once this node runs, run this on \(others) (keep it private: it contains the cluster's secret):

                baton setup \(invitation.base64Encoded)\(zone)\(more)

            \(acceptance) \(min(3, plan.hosts.count)) nodes are connected; to wait for all nodes, run: baton wait
            """
    }
}
