import Primitives

/// All faults that the simulator injects. Each seed enables a subset, because runs with few kinds of faults reach
/// deeper states than runs with all of them ('swarm testing', Groce et al. 2012).
package enum Fault: String, Hashable, Sendable, CaseIterable {
    // The node and its disk.
    case powerLoss = "power loss"
    case kill
    case failedSync = "failed sync"
    case slowDisk = "slow disk"
    case diskFull = "disk full"
    case flippedBits = "flipped bits"
    case wallJump = "wall clock jump"
    case drain
    // Several nodes.
    case pause
    case isolation = "a node cut off"
    case oneWayCut = "one-way cuts"
    case partialCut = "partial cuts"
    case slowNetwork = "stragglers"
    case lossyNetwork = "lost messages"
    case repeatingNetwork = "repeated messages"
    case disorder = "messages out of order"
    case resetConnections = "reset connections"
    case diskStall = "stalled disk"
    case wipedDisk = "wiped disk"
    case formerDisk = "the former disk back"
    case drainByRecord = "drained by a record"
    case rollingRestart = "rolling restart"
    case wholeOutage = "all nodes killed at once"
    case egress = "upstreams unreachable from some nodes"
    /// `revertedDisk` and `longAbsence` are enabled only by `Plan.useStaleNodes`.
    case revertedDisk = "disk reverted to a snapshot"
    case longAbsence = "long absence"
    /// Used only in a negative test, never drawn from a seed.
    case forgedDeath = "forged death"
    // The upstreams, before MAIL.
    case refuseConnect = "refused connect"
    case hangConnect = "hanging connect"
    case greetPermanent = "greeting 554"
    case greetTransient = "greeting 421"
    case refuseEHLO = "EHLO refused"
    case failTLS = "TLS handshake failed"
    case reducedCapabilities = "fewer capabilities"
    // The upstreams, from MAIL on.
    case drop = "connection dropped"
    case hang = "no reply"
    case nonsense = "nonsense reply"
    case close421 = "421 in mid-session"
    case staleConnection = "idle connection closed"
    case mailTransient = "MAIL 4xx"
    case mailPermanent = "MAIL 5xx"
    case mailRights = "MAIL 5xx for lack of rights"
    case recipientTransient = "RCPT 4xx"
    case domainDown = "a recipient domain can't be reached"
    case recipientPermanent = "RCPT 5xx"
    case tooManyRecipients = "RCPT 452 4.5.3"
    case dataTransient = "DATA 4xx"
    case dataPermanent = "DATA 5xx"
    case contentRefused = "verdict in mid-content"
    case dotTransient = "dot 4xx"
    case dotPermanent = "dot 5xx"
    case dotUnanswered = "accepted, never answered"
    case dotLost = "dot never answered"
    case dotSlow = "dot answered late"
    // Clients and operators.
    case abortStream = "stream aborted"
    case vanish = "client vanished"
    case command = "command of a person"
    case toggleUpstream = "upstream switched"
    case reconfigure = "reconfigured"

    /// The faults that need more than one node.
    package static let clusterOnly: Set<Fault> = [
        .pause, .isolation, .oneWayCut, .partialCut, .slowNetwork, .lossyNetwork, .repeatingNetwork, .disorder,
        .resetConnections, .wipedDisk, .formerDisk, .drainByRecord, .rollingRestart, .wholeOutage, .forgedDeath,
        .egress,
        .diskStall, .revertedDisk, .longAbsence,
    ]
}

/// Statistics of one run, or the sum of several.
package struct RunStatistics: Sendable {
    package var seeds = 0
    /// `schedulerActions` counts the scheduler's actions, and `nodeEventsHandled` the events that nodes handled.
    package var schedulerActions = 0
    package var nodeEventsHandled = 0
    package var simulatedTime = Duration.zero
    /// The shortest simulated time among several runs; nil for a single run.
    package var shortestSimulatedTime: Duration?
    package var faults: [Fault: Int] = [:]
    /// `letters` counts the clients' messages, and `submitted` their submissions, including retries.
    package var clientMessages = 0
    package var submitted = 0
    package var unansweredSubmissions = 0
    /// Resent messages that were recognised and answered with their original id.
    package var recognisedResubmissions = 0
    /// Resent messages that were not recognised, and so were delivered twice.
    package var duplicatedResubmissions = 0
    package var accepted = 0
    package var refused = 0
    package var deliveries = 0
    package var duplicates = 0
    package var resent = 0
    package var bounces = 0
    package var delayWarnings = 0
    package var expired = 0
    package var held = 0
    package var operatorCommands = 0
    package var nodeStarts = 0
    package var takeovers = 0
    package var reclaimedMessages = 0
    /// Journals that were released because their mail was stranded.
    package var strandedJournalTransfers = 0
    package var lateOutcomes = 0
    package var recordsWritten = 0
    package var retiredCopies = 0
    /// Copies that were compacted, and gaps that nodes received in place of dropped frames.
    package var compactions = 0
    package var compactionGapsReceived = 0
    /// How often a machine was upgraded or downgraded to another build.
    package var buildSwitches = 0
    /// How often two nodes held the same lease. This must be zero, except in negative tests.
    package var overlappingLeases = 0
    /// How often `status` was read while mail suffered, and how often the nodes that it said may fail were killed.
    package var statusReadsDuringDelays = 0
    package var faultToleranceChecks = 0
    /// The nodes that were removed or forgotten.
    package var forgottenNodes = 0
    package var worlds = WorldStatistics()
    package var stops = StopStatistics()

    package init() {}

    package mutating func add(_ other: RunStatistics) {
        seeds += other.seeds
        schedulerActions += other.schedulerActions
        nodeEventsHandled += other.nodeEventsHandled
        clientMessages += other.clientMessages
        unansweredSubmissions += other.unansweredSubmissions
        recognisedResubmissions += other.recognisedResubmissions
        duplicatedResubmissions += other.duplicatedResubmissions
        reclaimedMessages += other.reclaimedMessages
        strandedJournalTransfers += other.strandedJournalTransfers
        lateOutcomes += other.lateOutcomes
        recordsWritten += other.recordsWritten
        overlappingLeases += other.overlappingLeases
        simulatedTime += other.simulatedTime
        shortestSimulatedTime = [shortestSimulatedTime, other.shortestSimulatedTime ?? other.simulatedTime].compactMap {
            $0
        }.min()
        faults.merge(other.faults, uniquingKeysWith: +)
        submitted += other.submitted
        accepted += other.accepted
        refused += other.refused
        deliveries += other.deliveries
        duplicates += other.duplicates
        resent += other.resent
        bounces += other.bounces
        delayWarnings += other.delayWarnings
        expired += other.expired
        held += other.held
        operatorCommands += other.operatorCommands
        nodeStarts += other.nodeStarts
        takeovers += other.takeovers
        retiredCopies += other.retiredCopies
        compactions += other.compactions
        compactionGapsReceived += other.compactionGapsReceived
        buildSwitches += other.buildSwitches
        statusReadsDuringDelays += other.statusReadsDuringDelays
        faultToleranceChecks += other.faultToleranceChecks
        forgottenNodes += other.forgottenNodes
        worlds.add(other.worlds)
        stops.add(other.stops)
    }

    /// A human-readable summary of several lines.
    package var report: String {
        let hours = simulatedTime.inSeconds / 3600
        var lines = [
            "\(seeds) seeds, \(nodeEventsHandled) events, \((hours * 10).rounded() / 10) hours simulated, "
                + "the shortest \(Int((shortestSimulatedTime ?? simulatedTime).inSeconds)) s",
            "clients: \(clientMessages) messages handed in \(submitted) times, \(accepted) answered 250, \(refused) refused, "
                + "\(unansweredSubmissions) connections broke, \(recognisedResubmissions) recognised when sent again, "
                + "\(duplicatedResubmissions) delivered twice for that",
            "outcomes: \(deliveries) deliveries (\(duplicates) of them repeated), \(resent) resent, \(bounces) bounces, "
                + "\(delayWarnings) delay warnings, \(expired) expired, \(lateOutcomes) came late and were used",
            "nodes: \(nodeStarts) starts, \(takeovers) takeovers with \(reclaimedMessages) messages, \(retiredCopies) copies retired, "
                + "\(operatorCommands) commands answered, \(recordsWritten) records written, \(buildSwitches) changes of the build",
            "membership: \(forgottenNodes) nodes removed or forgotten",
            "egress: \(strandedJournalTransfers) journals with stranded mail handed over",
            "compaction: \(compactions) copies compacted, \(compactionGapsReceived) gaps sent to other nodes",
            "status: read \(statusReadsDuringDelays) times while mail suffered, \(faultToleranceChecks) claims that nodes may fail tested",
        ]
        lines += worlds.lines + stops.lines + ["faults:"]
        for fault in Fault.allCases {
            if let count = faults[fault] { lines.append("  \(fault.rawValue): \(count)") }
        }
        return lines.joined(separator: "\n")
    }
}
