import Primitives
import SMTP

@testable import Node

/// A message as a client submits it.
struct SampleMail {
    var from = "shop@example.com"
    var to = ["ann@example.com"]
    var bcc: [String] = []
    var subject = "Hello"
    var body = "Hello"
    /// The seconds of its `Date` field; nil for the time of submission.
    var date: Int?
    var sendAt: WallTime?
    var request: UInt64?
    var list: String?
    var tags: [String] = []
    var isBulk = false

    var names: [MailCategories.Name] { MailCategories.names(list: list, tags: tags) }
    var categories: MailCategories { MailCategories(names, isBulk: isBulk || list != nil) }
    var recipients: [Address] { (to + bcc).map { Address(parsed: Array($0.utf8)) } }

    func submission(at now: WallTime) -> Submission {
        let time = date.map { WallTime(milliseconds: Int64($0) * 1000) } ?? now
        let text =
            "From: \(from)\r\nTo: \(to.joined(separator: ", "))\r\nDate: \(time.rfc5322)\r\nSubject: \(subject)\r\n\r\n\(body)\r\n"
        var envelope = Envelope(reversePath: nil, recipients: recipients)
        envelope.options.hold = sendAt.map { .until($0) }
        return Submission(
            id: MessageID(.zero), envelope: envelope, addedHeaders: [], content: .inline(Array(text.utf8)), size: 0,
            hasEightBit: false,
            requestPart: request.map(LoopDetectionContext.init))
    }
}

/// Three detectors that gossip four times a second, and the holds that they ask for.
struct Watches {
    var nodes: [SenderWatch]
    private let configuration = NodeProbe("up").configuration
    var now = Now(instant: Instant(nanoseconds: 0), wall: WallTime(milliseconds: 1_800_000_000_000))
    var random: SeededRandom
    var scope = SenderScope(user: "shop")
    private(set) var holds = SenderHolds()
    private var nextGossip = Instant(nanoseconds: 0)

    init(_ seed: Int, nodes count: Int = 3) {
        random = SeededRandom(seed: UInt64(seed))
        let watch = SenderWatch(at: Instant(nanoseconds: 0))
        nodes = Array(repeating: watch, count: count)
    }

    var isHeld: Bool { !holds.isEmpty }
    var held: [String] { holds.scopes.map(\.commandLineOptions).sorted() }
    var isQuiet: Bool { !isHeld && nodes.allSatisfy(\.findings.isEmpty) }

    mutating func wait(_ time: Duration) {
        now = Now(instant: now.instant + time, wall: now.wall + time)
        guard now.instant >= nextGossip else { return }
        nextGossip = now.instant + .milliseconds(250)
        for from in nodes.indices {
            guard let value = nodes[from].takeGossipUpdate(incarnation: 1, nodes: 3, at: now) else { continue }
            for to in nodes.indices where to != from { nodes[to].mergeGossip(value, from: "\(from)", at: now) }
        }
        applyHolds()
    }

    private mutating func applyHolds() {
        for node in nodes.indices {
            while let (scope, reason) = nodes[node].takeHold(at: now) {
                holds.add(
                    MailRule(automaticHoldOn: .sender(scope), reason: reason, at: now.wall), for: scope)
                for other in nodes.indices { nodes[other].updateHolds(holds, at: now) }
            }
        }
    }

    mutating func releaseAll() {
        holds = SenderHolds()
        for node in nodes.indices { nodes[node].updateHolds(holds, at: now) }
    }

    private mutating func anyNode() -> Int { Int.random(in: nodes.indices, using: &random) }

    /// Returns the send time of each recipient on which a report will come.
    @discardableResult
    mutating func send(_ count: Int, reported share: Double = 0, on node: Int? = nil) -> [WallTime] {
        let (node, key) = (node ?? anyNode(), random.next())
        nodes[node].count(
            .init(scope: scope, time: now.wall.unixSeconds, counts: .init(tried: count, firstTries: count)), key: key,
            at: now)
        return share == 0 ? [] : (0..<count).compactMap { _ in random.chance(share) ? now.wall : nil }
    }

    mutating func report(
        _ times: [WallTime], _ counts: SendTimeCohorts.Counts = .init(bounced: 1), on mail: SampleMail? = nil
    ) {
        for time in times {
            let node = anyNode()
            nodes[node].countBounceOrComplaint(
                .init(scope: scope, time: time.unixSeconds, counts: counts, categories: mail?.categories),
                accepted: time, at: now)
            applyHolds()
        }
    }

    mutating func copy(_ text: String, date: Int32? = nil) { submit(SampleMail(body: text, date: date.map(Int.init))) }

    /// Submits and delivers a message, and returns the number of recipients that no hold stops. The addresses `gone…` and the
    /// domains `closed…` bounce, and `angry…` complains.
    @discardableResult
    mutating func submit(_ mail: SampleMail) -> Int {
        guard let sender = scope else { return 0 }
        let (node, count) = (anyNode(), nodes.count)
        nodes[node].recordCategoryNames(mail.names)
        let repetition = nodes[node].findRepetition(in: mail.submission(at: now.wall), streamed: nil, configuration)
        if let repetition { nodes[node].count(repetition, origin: 1, sender: { sender }, nodes: count, at: now) }
        applyHolds()
        let tried = mail.recipients.filter { address in
            guard isHeld else { return true }
            var part = sender.narrowed(
                to: address, content: repetition?.contentHash, traffic: mail.isBulk ? .bulk : nil)
            (part.list, part.tag) = (mail.list, mail.tags.joined(separator: ","))
            return !holds.contains(part)
        }
        send(tried.count, on: node)
        for address in tried {
            let (isDead, isAngry) = (
                address.domain.starts(with: "closed".utf8), address.bytes.starts(with: "angry".utf8)
            )
            guard isDead || isAngry || address.bytes.starts(with: "gone".utf8) else { continue }
            let entry = SenderWatch.Entry(
                scope: sender, time: now.wall.unixSeconds, counts: isAngry ? .init(complained: 1) : .init(bounced: 1),
                categories: mail.categories, nonexistentDomainHash: isDead ? address.domainHash : nil)
            nodes[node].countBounceOrComplaint(entry, accepted: now.wall, at: now)
            applyHolds()
        }
        return tried.count
    }
}
