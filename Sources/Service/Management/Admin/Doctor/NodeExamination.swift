internal import AdminTypes
internal import Configuration
internal import Node
internal import Primitives
internal import Relay
internal import Routing
internal import SMTP

/// One node's part of `baton doctor`.
extension RelayHandle {
    typealias Line = ExaminationAnswer.Line

    /// Leaves time for a second address within `PeerTimeout.doctorChecks`.
    private static let upstreamCheckTimeout = Duration.seconds(7)

    func runDoctorChecks() async -> [Line] {
        let status = await RelayNodeState(relay: self).status()
        let machine = MachineExamination(
            currentConfiguration, syncTimes: diskSyncDurations, status: status, certificates: await certificates())
        return await peerFindings() + machine.runChecks() + resolverFindings() + smtpSessionFindings()
            + feedbackAndBounceFindings(status) + spoolFindings() + hostedRelayFindings()
            + status.problems.filter { $0.kind == .reloadRefused }.map { finding(.fail, "configuration", $0.summary) }
    }

    func finding(_ result: ExaminationAnswer.Result, _ check: String, _ text: String) -> Line {
        Line(startupConfiguration.node.name, result, check, text)
    }

    /// - Parameter onlyStrangers: Omits the nodes of the cluster, for which `status` has problems of its own.
    func peerFindings(onlyStrangers: Bool = false) async -> [Line] {
        await peers().connections.filter { !onlyStrangers || $0.id == nil }.map { peer in
            finding(
                peer.hasOutgoingConnection && peer.hasIncomingConnection ? .pass : .fail, "peer",
                PeerConnectionDescription(peer, from: startupConfiguration.node.name).text)
        }
    }

    func resolverFindings() async -> [Line] {
        switch await testNameResolution() {
        case nil: []
        case .success(let words): [finding(.pass, "mx", words)]
        case .failure(let failure): [finding(.fail, "mx", "direct delivery cannot work: \(failure.text)")]
        }
    }

    func spoolFindings() async -> [Line] {
        let ports = await smtpAddresses().compactMap(\.port)
        let (spool, warning) = await runOnNewThread {
            (SendmailExamination().checkSpool(listening: ports), SendmailExamination().divertedMailWarning())
        }
        return [spool.map { finding($0.0, "sendmail", $0.1) }, warning.map { finding(.warn, "aliases", $0) }]
            .compactMap(\.self)
    }

    private func hostedRelayFindings() -> [Line] {
        let configuration = currentConfiguration
        return configuration.hostedRelayWarnings.map {
            finding(.warn, "configuration", "\(configuration.upstreams[$0.index].name): \($0.text)")
        }
    }

    /// What only real mail can show.
    private func feedbackAndBounceFindings(_ status: NodeStatus) -> [Line] {
        let feedback = currentConfiguration.upstreams.filter { $0.feedback != nil }.map(\.name).map { name in
            let problem = status.problems.first {
                [.feedbackFailing, .upstreamSilent].contains($0.kind) && $0.upstream == name
            }
            if let problem {
                return finding(problem.kind == .feedbackFailing ? .fail : .warn, "feedback", problem.summary)
            }
            return status.upstreams.contains { $0.name == name && $0.untested.contains("feedback") }
                ? finding(.warn, "feedback", "\(name): untested, because no report on this node's mail has arrived yet")
                : finding(.pass, "feedback", "\(name): its reports arrive and match")
        }
        let dropped = status.problems.filter { $0.kind == .bouncesDropped }
        return feedback + dropped.map { finding(.fail, "bounces", "\($0.summary): \($0.remoteReply ?? "")") }
    }

    /// Checks the relay hosts in parallel, because one that does not respond takes its full timeout.
    private func smtpSessionFindings() async -> [Line] {
        await withTaskGroup(of: [Line].self) { group in
            for upstream in currentConfiguration.upstreams where upstream.kind == .smtp {
                group.addTask { await self.smtpSessionFindings(of: upstream) }
            }
            var lines: [Line] = []
            for await found in group { lines += found }
            return lines.sorted { $0.text < $1.text }
        }
    }

    private func smtpSessionFindings(of upstream: Upstream) async -> [Line] {
        let (name, title) = (upstream.name, upstream.login == nil ? "session" : "login")
        let (result, senders) = await check(upstream, timeLimit: Self.upstreamCheckTimeout)
        switch result {
        case .failure(let failure):
            let advice = upstream.likelyMisconfiguration(behind: failure).map { "; \($0)" } ?? ""
            return [finding(.fail, title, "\(name): \(failure)\(advice)")]
        case .success(let session):
            let done = upstream.login.map { "logged in as \($0.user)" } ?? "connected"
            let tls = session.tls.isEmpty ? "without TLS" : session.tls
            return [finding(.pass, title, "\(name): \(done) (\(session.remote), \(tls))")]
                + zip(senders, session.mailFromReplies).map { sender, reply in
                    finding(
                        reply.isSuccess ? .pass : reply.isPermanent ? .fail : .warn, "sender",
                        "\(name): replies to MAIL FROM \(sender) with \(reply.description.prefix(200))"
                            + (reply.isSuccess ? "; only real mail shows whether it objects later" : ""))
                }
        }
    }
}

/// Describes one connection between nodes for `baton doctor`.
private struct PeerConnectionDescription {
    private let peer: PeerStatus
    private let node: String

    init(_ peer: PeerStatus, from node: String) {
        self.peer = peer
        self.node = node
    }

    var text: String {
        let problem = peer.dialFailure.map { ": \($0)" } ?? ""
        guard let name = peer.id?.node else { return "no node has responded at \(peer.address)\(problem)" }
        return switch (peer.hasOutgoingConnection, peer.hasIncomingConnection) {
        case (true, true): "\(name) (\(peer.address)): connected in both directions"
        case (true, false):
            "\(name) (\(peer.address)) is reachable, but cannot connect to \(node); check the firewall in that direction"
        case (false, true): "\(name) can connect to \(node), but is not reachable at \(peer.address)\(problem)"
        case (false, false): "\(name) (\(peer.address)) is not connected\(problem)"
        }
    }
}
