internal import EventLoop
internal import Node
package import NodeServices
internal import Primitives

extension QueueService {
    /// Each page costs a scan of the queue, so a summary uses larger ones than an action.
    private static let messagesPerSummaryPage = 50_000
    /// After this time a summary starts no further page, so that it is answered within `PeerTimeout.command`.
    private static let timePerSummary = Duration.seconds(18)

    package func summary(_ selection: MailFilter, by: String) async throws(ServiceError) -> QueueSummaryAnswer {
        guard let key = QueueSummaryAnswer.Grouping(rawValue: by) else {
            let names = QueueSummaryAnswer.Grouping.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("by: expected one of \(names), got \(by)")
        }
        let walk = try await QueueWalk(selection, services)
        guard reach == .cluster else { return await summarize(walk, by: key) }
        try await services.requireSupport(of: selection)
        async let asking = services.gatherFromPeers(
            Endpoints.queueSummary.query(selection.query).query(.by, by), timeout: PeerTimeout.command)
        var answer = await summarize(walk, by: key)
        let peers = await asking
        for (_, other) in peers.responses { answer.add(other) }
        answer.silent = peers.silent
        return answer
    }

    private func summarize(_ start: QueueWalk, by key: QueueSummaryAnswer.Grouping) async -> QueueSummaryAnswer {
        var walk = start
        var answer = QueueSummaryAnswer(by: key.rawValue, matched: 0, counted: 0, rows: [], silent: [])
        let size = walk.isDecidedByIndex ? Self.messagesPerSummaryPage : QueueWalk.usualPageSize
        let deadline = Clock.instant() + Self.timePerSummary
        repeat {
            answer.add(QueueSummaryAnswer(await walk.nextPage(size: size), by: key))
        } while walk.continues(before: deadline)
        answer.matched += walk.remaining
        if key == .destination || key == .domain { answer.describe(await services.state.status().pacedDestinations) }
        return answer
    }
}

extension QueueSummaryAnswer {
    /// What a summary groups by.
    package enum Grouping: String, CaseIterable, Sendable { case to, destination, domain, from, upstream, state, reply }

    fileprivate init(_ page: QueueWalk.Page, by key: Grouping) {
        let (messages, now) = (page.counted, page.context.time)
        var rows: [String: Row] = [:]
        for message in messages {
            let age = (now - message.accepted).inSeconds
            var recipients: [String: Int] = [:]
            for recipient in message.recipients
            where key == .state || !["delivered", "failed", "expired"].contains(recipient.state) {
                recipients[key.groupName(message, recipient), default: 0] += 1
            }
            for (name, count) in recipients {
                var row = rows[name] ?? Row(key: name, messages: 0, recipients: 0, bytes: 0, oldestSeconds: 0)
                row.messages += 1
                row.recipients += count
                row.bytes += message.size.bytes
                row.oldestSeconds = max(row.oldestSeconds, age)
                rows[name] = row
            }
        }
        by = key.rawValue
        matched = messages.count
        counted = messages.count
        self.rows = Array(rows.values)
        silent = []
        unchecked.addCount(page.unchecked)
    }

    /// - Parameter destinations: The worst first.
    fileprivate mutating func describe(_ destinations: [NodeStatus.DestinationStatus]) {
        let states = Dictionary(destinations.map { ($0.domain, $0.displayText) }) { worst, _ in worst }
        for index in rows.indices { rows[index].state = states[rows[index].key] }
    }
}

extension NodeStatus.DestinationStatus {
    /// As a table shows it.
    var displayText: String {
        let now = "deferred, \(parked) parked, one attempt in \(gap.shortDescription)"
        return lastReply.isEmpty ? now : "\(now): \(lastReply)"
    }
}

extension QueueSummaryAnswer.Grouping {
    fileprivate func groupName(_ message: MessageStatus, _ recipient: MessageStatus.RecipientStatus) -> String {
        switch self {
        case .to, .destination, .domain: domain(recipient.address)
        case .from: message.sender.isEmpty || message.sender == "<>" ? "<>" : domain(message.sender)
        case .upstream: recipient.upstream.isEmpty ? "-" : recipient.upstream
        case .state: recipient.state
        case .reply:
            // Group by the codes only, because the text varies in replies such as `451 4.7.1 greylisted, come back in 300 s`.
            recipient.lastReply.isEmpty ? "-" : replyCodes(recipient.lastReply)
        }
    }

    private func domain(_ address: String) -> String {
        address.split(atLast: "@")?.after.lowercased() ?? address
    }

    private func replyCodes(_ reply: String) -> String {
        let words = reply.split(separator: " ", maxSplits: 2).prefix(2)
        let leading = words.prefix { word in word.utf8.allSatisfy { (0x30...0x39).contains($0) || $0 == 0x2e } }
        return leading.isEmpty ? reply : leading.joined(separator: " ")
    }
}

extension QueueSummaryAnswer {
    /// Smaller groups are summed up in one row, which bounds the memory.
    private static let maximumRows = 100_000
    private static let otherGroupsKey = "(others)"

    fileprivate mutating func add(_ other: QueueSummaryAnswer) {
        matched += other.matched
        counted += other.counted
        unchecked.addCount(other.unchecked)
        rows = Self.merged(rows + other.rows)
        guard rows.count > Self.maximumRows else { return }
        for index in rows.indices.dropFirst(Self.maximumRows - 1) {
            (rows[index].key, rows[index].state) = (Self.otherGroupsKey, nil)
        }
        rows = Self.merged(rows)
    }

    /// Sums up the rows of the same key, and returns the largest first.
    private static func merged(_ rows: [Row]) -> [Row] {
        let sums = Dictionary(rows.map { ($0.key, $0) }) { first, second in
            // Each node has its own back-off state, so show that of the first node that has one.
            Row(
                key: first.key, messages: first.messages + second.messages,
                recipients: first.recipients + second.recipients,
                bytes: first.bytes + second.bytes, oldestSeconds: max(first.oldestSeconds, second.oldestSeconds),
                state: first.state ?? second.state)
        }
        return sums.values.sorted { ($1.messages, $0.key) < ($0.messages, $1.key) }
    }
}
