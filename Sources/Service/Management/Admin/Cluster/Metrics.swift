internal import ClusterStatus
internal import EventStore
internal import Node
internal import NodeServices
internal import Primitives
internal import SendingAPI

/// Renders metrics in the Prometheus text format (0.0.4). They cover only this node, so that `sum()` over all nodes is
/// correct. Labels never come from mail, such as its recipients or ids. The metric names are stable.
struct Metrics {
    private var text = ""

    /// `view` is the cluster as this node sees it; `clocks` has the seconds by which each peer's clock is ahead.
    static func render(
        _ status: NodeStatus, _ facts: NodeProcessFacts, _ view: StatusAnswer, clocks: [String: Double],
        requests: [RequestCounts.Key: UInt64], events: EventLog.Counts? = nil, wrongTokens: UInt64 = 0
    ) -> String {
        var metrics = Metrics()
        metrics.addMessages(status, facts)
        metrics.addRequests(requests, wrongTokens: wrongTokens)
        metrics.addEvents(events)
        metrics.addQueue(status, locallyCountedQueue(status, facts, view))
        metrics.addRecentMailFlow(view)
        metrics.addDurations(status, facts)
        metrics.addUpstreams(status)
        metrics.addCanaries(status.upstreams)
        metrics.addCluster(status, facts, view, clocks)
        metrics.addDrains(status, facts, view)
        metrics.addMachine(status, facts, view)
        metrics.addProblems(view.allProblems)
        return metrics.text
    }

    private mutating func addMessages(_ status: NodeStatus, _ facts: NodeProcessFacts) {
        addHeader("baton_messages_accepted_total", "counter", "Messages accepted with 250 since the process started.")
        addSample("baton_messages_accepted_total", [], Double(status.counters.accepted))
        addHeader(
            "baton_messages_repeated_total", "counter",
            "Duplicate submissions from clients that missed the first 250; each is delivered once.")
        addSample("baton_messages_repeated_total", [], Double(status.counters.resubmissions))
        addHeader("baton_smtp_refusals_total", "counter", "Client commands and messages rejected, by code and reason.")
        for (key, count) in facts.refusalCounts.sorted(by: {
            ($0.key.code, $0.key.reason) < ($1.key.code, $1.key.reason)
        }) {
            addSample("baton_smtp_refusals_total", [("code", String(key.code)), ("reason", key.reason)], Double(count))
        }
        addDeliveryResults(status.counters.results)
        addHeader(
            "baton_feedback_total", "counter",
            "Feedback events received after an upstream's 250, by upstream and event.")
        let heard = facts.feedbackEventCounts.sorted {
            ($0.key.upstream, $0.key.event) < ($1.key.upstream, $1.key.event)
        }
        for (key, count) in heard {
            addSample("baton_feedback_total", [("upstream", key.upstream), ("event", key.event)], Double(count))
        }
        addHeader("baton_takeovers_total", "counter", "Journals claimed, at startup or from other nodes.")
        addSample("baton_takeovers_total", [], Double(status.counters.takeovers))
        addHeader(
            "baton_uncertain_total", "counter", "Recipients that may have been delivered without a recorded outcome.")
        addSample("baton_uncertain_total", [], Double(status.counters.uncertain))
        addHeader(
            "baton_suppressed_total", "counter",
            "Recipients refused or failed because they are on the suppression list.")
        addSample("baton_suppressed_total", [], Double(status.counters.suppressed))
        addHeader("baton_bounces_dropped_total", "counter", "Bounces dropped because they could not be delivered.")
        addSample("baton_bounces_dropped_total", [], Double(status.counters.bouncesDropped))
        addHeader("baton_resent_total", "counter", "Recipients queued again after an upstream had accepted them.")
        addSample("baton_resent_total", [], Double(status.counters.resent))
        addHeader("baton_kept_dropped_total", "counter", "Kept recipients discarded early for lack of room.")
        addSample("baton_kept_dropped_total", [], Double(status.counters.unconfirmedDroppedEarly))
    }

    private mutating func addRequests(_ counts: [RequestCounts.Key: UInt64], wrongTokens: UInt64) {
        addHeader("baton_admin_wrong_tokens_total", "counter", "Requests to the admin API with a wrong token.")
        addSample("baton_admin_wrong_tokens_total", [], Double(wrongTokens))
        addHeader("baton_api_requests_total", "counter", "Requests to the sending API, by API and HTTP status.")
        for (key, count) in counts.sorted(by: { ($0.key.api, $0.key.status) < ($1.key.api, $1.key.status) }) {
            addSample("baton_api_requests_total", [("api", key.api), ("status", String(key.status))], Double(count))
        }
    }

    private mutating func addEvents(_ counts: EventLog.Counts?) {
        for (name, help, count) in [
            ("baton_webhook_events_delivered_total", "Events that this node delivered to webhooks.", counts?.delivered),
            ("baton_webhook_events_dropped_total", "Events that webhooks did not accept in time.", counts?.dropped),
            ("baton_events_lost_total", "Events that this node could not store.", counts?.lost),
        ] {
            addHeader(name, "counter", help)
            addSample(name, [], Double(count ?? 0))
        }
    }

    private mutating func addDeliveryResults(_ counts: [NodeCounters.ResultKey: UInt64]) {
        addHeader(
            "baton_results_total", "counter", "Delivery results per recipient, by upstream, provider, status and class."
        )
        let named = Metrics.topProviders(counts.map { ($0.key.provider, Double($0.value)) })
        var sums: [NodeCounters.ResultKey: UInt64] = [:]
        for (key, count) in counts {
            var key = key
            if !named.contains(key.provider) { key.provider = "other" }
            sums[key, default: 0] += count
        }
        let sorted = sums.sorted {
            ($0.key.upstream, $0.key.provider, $0.key.status, $0.key.replyClass)
                < ($1.key.upstream, $1.key.provider, $1.key.status, $1.key.replyClass)
        }
        for (key, count) in sorted {
            let labels = [
                ("upstream", key.upstream), ("provider", key.provider), ("status", key.status),
                ("class", key.replyClass),
            ]
            addSample("baton_results_total", labels, Double(count))
        }
    }

    /// The most providers that get their own label; the rest count as `other`.
    private static let maximumProviders = 50

    private static func topProviders(_ parts: [(provider: String, count: Double)]) -> Set<String> {
        var sums: [String: Double] = [:]
        for (provider, count) in parts { sums[provider, default: 0] += count }
        let order = sums.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
        return Set(order.prefix(maximumProviders).map(\.key))
    }

    /// This node's queue for metrics. All replicas report an ownerless journal, so only the first live one by name counts its mail.
    private static func locallyCountedQueue(_ status: NodeStatus, _ facts: NodeProcessFacts, _ view: StatusAnswer)
        -> QueueStatus
    {
        var queue = status.queue
        let others = view.journals.filter { journal in
            let first = journal.copies.filter { $0.alive && !$0.lost }.map(\.node).min()
            return journal.owner == nil && first ?? facts.name < facts.name
        }
        queue.subtractDoubleCounted(others.reduce(0) { $0 + $1.unfinished })
        return queue
    }

    private mutating func addQueue(_ status: NodeStatus, _ queue: QueueStatus) {
        addHeader("baton_queue_messages", "gauge", "Queued messages by state.")
        let states = [
            ("due", queue.due), ("sending", queue.sending), ("retrying", queue.retrying),
            ("waiting_for_upstream", queue.waitingForUpstream), ("held", queue.held),
            ("scheduled", queue.scheduled), ("cancelled", queue.cancelled),
        ]
        for (state, count) in states { addSample("baton_queue_messages", [("state", state)], Double(count)) }
        addHeader("baton_queue_bytes", "gauge", "Total size of queued messages in bytes.")
        addSample("baton_queue_bytes", [], Double(queue.bytes))
        addHeader("baton_kept_messages", "gauge", "Messages kept until their upstream confirms the delivery.")
        addSample("baton_kept_messages", [], Double(queue.kept ?? 0))
        addHeader("baton_kept_bytes", "gauge", "Total size of kept messages in bytes.")
        addSample("baton_kept_bytes", [], Double(queue.keptBytes ?? 0))
        addHeader(
            "baton_queue_oldest_seconds", "gauge",
            "Age of the oldest message (any), and the longest wait of a message that is due (due).")
        let oldest = max(0, queue.oldest?.ageSeconds ?? 0)
        addSample("baton_queue_oldest_seconds", [("state", "any")], oldest)
        addSample("baton_queue_oldest_seconds", [("state", "due")], queue.oldestDueSeconds ?? 0)
    }

    private mutating func addRecentMailFlow(_ view: StatusAnswer) {
        guard let outcome = view.outcome else { return }
        let flow = view.flow.all
        addHeader("baton_accepted_ratio", "gauge", "Fraction of the last minute's submissions that were not deferred.")
        addSample("baton_accepted_ratio", [], outcome.acceptedShare)
        addHeader("baton_in_time_ratio", "gauge", "Fraction of the last minute's due mail that left in time.")
        addSample("baton_in_time_ratio", [], outcome.inTimeShare)
        addHeader("baton_recent_messages", "gauge", "The counts behind those two ratios, by outcome.")
        let counts = [
            ("accepted", flow.accepted), ("deferred", flow.deferred), ("in_time", flow.inTime), ("late", flow.late),
            ("waiting", flow.waiting), ("rejected", flow.rejected),
        ]
        for (name, count) in counts { addSample("baton_recent_messages", [("outcome", name)], Double(count)) }
        addHeader("baton_delivering", "gauge", "0 while this node delivers no mail although it should, or could not.")
        addSample("baton_delivering", [], outcome.delivery == .stopped ? 0 : 1)
    }

    private mutating func addDurations(_ status: NodeStatus, _ facts: NodeProcessFacts) {
        addHistogram(
            "baton_accept_seconds", "Time from a message's last byte to the 250 reply.", status.counters.acceptTime)
        addHistogram("baton_sync_seconds", "Duration of each disk write and sync.", facts.diskSyncTimes)
        addHistogram(
            "baton_time_to_send_seconds", "Time from acceptance to an upstream's 250 reply.", status.counters.timeToSend
        )
    }

    private mutating func addUpstreams(_ status: NodeStatus) {
        addHeader("baton_upstream_up", "gauge", "Whether an upstream accepts mail.")
        for upstream in status.upstreams {
            // An upstream that fails only some mail counts as up, so that it triggers no outage alert. Other metrics cover it.
            let failsInPart = upstream.state == .partial && upstream.trouble != nil && upstream.downAt.isEmpty
            let isUp = upstream.state == .up || upstream.state == .ramping || failsInPart
            addSample("baton_upstream_up", [("upstream", upstream.name)], isUp ? 1 : 0)
        }
        addHeader("baton_upstream_connections", "gauge", "Open connections to an upstream.")
        for upstream in status.upstreams {
            addSample("baton_upstream_connections", [("upstream", upstream.name)], Double(upstream.connections))
        }
        addHeader(
            "baton_upstream_limit_used_ratio", "gauge", "Fraction of an upstream's limit that is in use, by limit.")
        for upstream in status.upstreams {
            let share = Double(upstream.connections) / Double(max(1, upstream.maximumConnections))
            addSample(
                "baton_upstream_limit_used_ratio", [("upstream", upstream.name), ("limit", "connections")], share)
            for limit in upstream.limits where limit.limit > 0 && limit.name != "connections" {
                addSample(
                    "baton_upstream_limit_used_ratio", [("upstream", upstream.name), ("limit", limit.name)],
                    limit.used / limit.limit)
            }
        }
        addUpstreamFailures(status.upstreams)
        addTrust(status.reducedTrustScores)
    }

    private mutating func addUpstreamFailures(_ upstreams: [UpstreamStatus]) {
        addHeader("baton_upstream_failure_ratio", "gauge", "Fraction of a failing upstream's transactions that fail.")
        for upstream in upstreams {
            addSample(
                "baton_upstream_failure_ratio", [("upstream", upstream.name)], upstream.trouble?.failureShare ?? 0)
        }
        addHeader("baton_upstream_delay_seconds", "gauge", "Time that a slow upstream takes to reply; 0 unless slow.")
        for upstream in upstreams {
            addSample(
                "baton_upstream_delay_seconds", [("upstream", upstream.name)], upstream.trouble?.delaySeconds ?? 0)
        }
        addHeader("baton_upstream_ejected", "gauge", "Whether an upstream is ejected for some or all mail.")
        for upstream in upstreams {
            let isEjected = upstream.trouble?.ejectedFor.isEmpty == false
            addSample("baton_upstream_ejected", [("upstream", upstream.name)], isEjected ? 1 : 0)
        }
        addHeader("baton_upstream_failure_info", "gauge", "1 for the codes of a failing upstream's last failure.")
        for upstream in upstreams {
            guard let trouble = upstream.trouble else { continue }
            let codes = Metrics.replyCodeLabel(of: trouble.reply ?? "")
            addSample("baton_upstream_failure_info", [("upstream", upstream.name), ("reply", codes)], 1)
        }
        addHeader("baton_upstream_failovers_total", "counter", "Times that mail left a failing or slow upstream.")
        for upstream in upstreams {
            for (other, count) in (upstream.failovers ?? [:]).sorted(by: { $0.key < $1.key }) {
                addSample(
                    "baton_upstream_failovers_total", [("upstream", upstream.name), ("to", other)], Double(count))
            }
        }
    }

    /// A reply's code and enhanced code, such as `451 4.3.0`, or `none`. The text is omitted to bound the number of label values.
    private static func replyCodeLabel(of reply: String) -> String {
        func isNumber(_ text: Substring) -> Bool {
            (1...3).contains(text.utf8.count) && text.utf8.allSatisfy { (0x30...0x39).contains($0) }
        }
        let words = reply.split(separator: " ", maxSplits: 2)
        guard let code = words.first, isNumber(code) else { return "none" }
        guard words.count > 1 else { return String(code) }
        let parts = words[1].split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 3 && parts.allSatisfy(isNumber) ? "\(code) \(words[1])" : String(code)
    }

    /// Trust scores (0 to 100) of the upstream and provider pairs with bad results. Fully trusted pairs are omitted.
    private mutating func addTrust(_ pairs: [NodeStatus.UpstreamProviderTrust]) {
        addHeader("baton_trust", "gauge", "Trust score of an upstream at a mailbox provider, 0 to 100; omitted at 100.")
        let named = Metrics.topProviders(pairs.map { ($0.provider, Double(100 - $0.trust)) })
        var lowest: [String: [String: Int]] = [:]
        for pair in pairs {
            let provider = named.contains(pair.provider) ? pair.provider : "other"
            lowest[pair.upstream, default: [:]][provider] = min(
                lowest[pair.upstream]?[provider] ?? 100, pair.trust)
        }
        for (upstream, providers) in lowest.sorted(by: { $0.key < $1.key }) {
            for (provider, value) in providers.sorted(by: { $0.key < $1.key }) {
                addSample("baton_trust", [("upstream", upstream), ("provider", provider)], Double(value))
            }
        }
    }

    private mutating func addCluster(
        _ status: NodeStatus, _ facts: NodeProcessFacts, _ view: StatusAnswer, _ clocks: [String: Double]
    ) {
        addHeader("baton_journals", "gauge", "Journals by this node's role in them.")
        for role in [NodeStatus.JournalStatus.Role.owner, .takingOver, .claiming, .replica, .blind] {
            let label = role.rawValue.replacing(" ", with: "_")
            addSample("baton_journals", [("role", label)], Double(status.journals.count { $0.role == role }))
        }
        addHeader("baton_journals_lacking_copy", "gauge", "Journals owned by this node that lost a copy with a disk.")
        let mine = view.journals.filter { $0.owner == facts.name }
        addSample("baton_journals_lacking_copy", [], Double(mine.count { $0.hasLostCopy }))
        addHeader(
            "baton_copy_lag_bytes", "gauge",
            "Bytes by which a peer's copies lag behind the journals owned by this node.")
        for node in view.nodes where node.name != facts.name {
            let lag = mine.flatMap(\.copies).filter { $0.node == node.name && !$0.lost }.compactMap(\.lagBytes)
            addSample("baton_copy_lag_bytes", [("peer", node.name)], Double(lag.reduce(0, +)))
        }
        addHeader("baton_peer_up", "gauge", "Whether this node receives heartbeats from a peer.")
        for node in view.nodes where node.name != facts.name {
            addSample("baton_peer_up", [("peer", node.name)], node.alive && node.seenBy.contains(facts.name) ? 1 : 0)
        }
        addHeader(
            "baton_clock_offset_seconds", "gauge", "Seconds by which a peer's wall clock is ahead of this node's.")
        for (node, offset) in clocks.sorted(by: { $0.key < $1.key }) {
            addSample("baton_clock_offset_seconds", [("peer", node)], offset)
        }
        addHeader(
            "baton_nodes_may_fail", "gauge",
            "Number of nodes that can fail without stopping mail, as seen by this node.")
        addSample("baton_nodes_may_fail", [], Double(view.copies.mayFail))
        addHeader("baton_copies_fewest", "gauge", "Lowest number of copies that any message has on live nodes.")
        addSample("baton_copies_fewest", [], Double(view.copies.fewest))
        addHeader("baton_copies_wanted", "gauge", "Number of copies of each new message (cluster.replicas).")
        addSample("baton_copies_wanted", [], Double(view.copies.wanted))
    }

    /// Every node reports every drain, because a drained node may be stopped before its next scrape.
    private mutating func addDrains(_ status: NodeStatus, _ facts: NodeProcessFacts, _ view: StatusAnswer) {
        addHeader("baton_node_info", "gauge", "Always 1; the label is this node's name, as its peers report it.")
        addSample("baton_node_info", [("peer", facts.name)], 1)
        addHeader("baton_drained", "gauge", "1 from baton drain until baton resume, for each node including this one.")
        for node in view.nodes {
            addSample("baton_drained", [("peer", node.name)], view.drainedNodes.contains(node.name) ? 1 : 0)
        }
        addHeader("baton_handing_over", "gauge", "1 while this node drains and no longer waits for clients.")
        addSample("baton_handing_over", [], status.state == .draining && facts.drain == nil ? 1 : 0)
    }

    private mutating func addMachine(_ status: NodeStatus, _ facts: NodeProcessFacts, _ view: StatusAnswer) {
        addHeader("baton_ready", "gauge", "Whether the node can accept mail.")
        addSample("baton_ready", [], status.isReady ? 1 : 0)
        addHeader("baton_degraded", "gauge", "Whether the verdict of baton status is degraded, as seen by this node.")
        addSample("baton_degraded", [], view.verdict == .degraded ? 1 : 0)
        addHeader("baton_smtp_connections", "gauge", "Open SMTP client connections.")
        addSample("baton_smtp_connections", [], Double(facts.clientConnectionCount))
        addHeader("baton_disk_free_bytes", "gauge", "Free space of the data directory's file system.")
        addSample("baton_disk_free_bytes", [], Double(status.diskFree.bytes))
        if !facts.certificates.isEmpty {
            let name = "baton_certificate_expiry_timestamp_seconds"
            addHeader(name, "gauge", "Expiry time of a certificate that is presented to clients or upstreams.")
            for shown in facts.certificates {
                addSample(name, [("file", shown.file)], Double(shown.certificate.expiry?.milliseconds ?? 0) / 1000)
            }
            addHeader("baton_certificate_lifetime_seconds", "gauge", "Length of a certificate's validity period.")
            for shown in facts.certificates {
                addSample(
                    "baton_certificate_lifetime_seconds", [("file", shown.file)], shown.certificate.lifetime.inSeconds)
            }
            addHeader(
                "baton_tls_handshakes_total", "counter", "TLS handshakes started by clients, by result.")
            let results = [
                ("done", facts.handshakes.succeededCount), ("failed", facts.handshakes.failedCount),
                ("refused", facts.handshakes.refusedCount),
            ]
            for (result, count) in results {
                addSample("baton_tls_handshakes_total", [("result", result)], Double(count))
            }
        }
        addHeader("baton_build_info", "gauge", "Always 1; the version is the label.")
        addSample("baton_build_info", [("version", BatonVersion.current)], 1)
        addHeader("baton_uptime_seconds", "gauge", "Seconds since the process started.")
        addSample("baton_uptime_seconds", [], facts.uptime.inSeconds)
    }

    private mutating func addProblems(_ problems: [ProblemAnswer]) {
        for (metric, help, problems) in [
            ("baton_problem", "1 for each problem that baton status shows, also as part of another.", problems),
            ("baton_problem_degraded", "1 for each problem whose severity is degraded.", problems.filter(\.isDegraded)),
        ] {
            addHeader(metric, "gauge", help)
            // Two problems may share a name (two upstreams down), but a sample must not appear twice.
            for name in Set(problems.map(\.name)).sorted() { addSample(metric, [("name", name)], 1) }
        }
    }

    // MARK: The format

    private static let histogramBucketBounds: [Duration] = [
        .milliseconds(1), .microseconds(2500), .milliseconds(5), .milliseconds(10), .milliseconds(25),
        .milliseconds(50),
        .milliseconds(100), .milliseconds(250), .milliseconds(500), .seconds(1), .milliseconds(2500), .seconds(5),
        .seconds(10), .seconds(60), .seconds(600), .seconds(3600),
    ]

    private mutating func addHistogram(_ name: String, _ help: String, _ histogram: Histogram) {
        addHeader(name, "histogram", help)
        for bound in Metrics.histogramBucketBounds {
            addSample(name + "_bucket", [("le", formatNumber(bound.inSeconds))], Double(histogram.countAtMost(bound)))
        }
        addSample(name + "_bucket", [("le", "+Inf")], Double(histogram.count))
        addSample(name + "_sum", [], histogram.sumInSeconds)
        addSample(name + "_count", [], Double(histogram.count))
    }

    mutating func addHeader(_ name: String, _ type: String, _ help: String) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n"
    }

    mutating func addSample(_ name: String, _ labels: [(String, String)], _ value: Double) {
        text += name
        if !labels.isEmpty {
            text += "{" + labels.map { "\($0)=\($1.prometheusQuoted)" }.joined(separator: ",") + "}"
        }
        text += " \(formatNumber(value))\n"
    }

    private func formatNumber(_ value: Double) -> String {
        value == value.rounded() && abs(value) < 1e15 ? String(Int64(value)) : String(value)
    }
}
