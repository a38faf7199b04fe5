internal import AdminTypes
internal import ClusterStatus
internal import Configuration
internal import Node
internal import NodeServices
internal import Primitives

/// `baton doctor`: each node checks its own machine and connections (`MachineExamination`). Clocks are compared with
/// the clock of the node that received the request.
extension AdminAPI {
    func examination(_ request: RoutedRequest) async -> ExaminationAnswer {
        var own = await subsystems.node.runDoctorChecks() + (subsystems.periodicChecks?.refreshDNSFindings() ?? [])
        own += await networkLimitFindings()
        guard !hasLocalScope(request) else { return ExaminationAnswer(lines: own, silent: []) }
        let peers = await services.gatherFromPeers(Endpoints.examination, timeout: PeerTimeout.doctorChecks)
        let others = peers.responses.flatMap(\.answer.lines)
        let all = await subsystems.clusterStatus(reach: .cluster)
        let lines =
            own + others + AdminAPI.clockFindings(all)
            + peers.silent.map { silent in
                .init(
                    silent, .fail, "answer",
                    "does not respond to \(all.from): is it running? \(addressHint(silent, all))")
            }
        return ExaminationAnswer(lines: lines.sorted { $0.node < $1.node }, silent: peers.silent)
    }

    private func networkLimitFindings() async -> [ExaminationAnswer.Line] {
        guard let limits = subsystems.voidNetworkLimits else { return [] }
        let node = services.process.currentConfiguration.node.name
        return await limits.problems().map {
            .init(node, .warn, "keys", "\($0.summary); see: baton explain \($0.kind.rawValue)")
        }
    }

    private func addressHint(_ node: String, _ status: StatusAnswer) -> String {
        status.nodes.first { $0.name == node }.map { "address: \($0.address)" } ?? ""
    }

    private static func clockFindings(_ status: StatusAnswer) -> [ExaminationAnswer.Line] {
        status.nodes.compactMap { node in
            guard let offset = node.clockOffsetSeconds else { return nil }
            let far = Duration.seconds(abs(offset).rounded()).shortDescription
            let text = "\(far) \(offset < 0 ? "behind" : "ahead of") \(status.from)"
            if abs(offset) > ClusterProblems.clockTolerance {
                return .init(node.name, .fail, "clock", text + ": timedatectl")
            }
            return .init(node.name, abs(offset) > 1 ? .warn : .pass, "clock", text)
        }
    }
}
