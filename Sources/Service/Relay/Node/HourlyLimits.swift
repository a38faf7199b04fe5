internal import Authentication
internal import EventLoop
internal import Node
internal import Primitives
internal import Submission

/// Enforces the hourly limits of users and keys across the cluster, by sharing `HourlyUserQuota` with peers. Confined to the loop.
final class HourlyLimits {
    /// How often this node gossips its usage.
    private static let gossipInterval = Duration.milliseconds(500)
    /// How long to wait for the node that counts a user's usage, before counting locally.
    private static let timeout = Duration.seconds(1)

    private unowned let host: NodeHost
    private let localNode: ReplicaID
    private var usage = HourlyUserQuota()

    init(_ host: NodeHost, me: ReplicaID) {
        self.host = host
        self.localNode = me
    }

    func start() {
        guard host.peers != nil else { return }
        gossipUsage()
    }

    private func gossipUsage() {
        guard !host.isStopped else { return }
        let now = Clock.now()
        if host.smtpServer?.hasUserLimits == true || host.sendingKeys.hasHourlyLimits {
            for said in host.withNode({ $0.gossipValues(HourlyUserQuota.gossipKey, at: now) }) {
                usage.mergeGossip(said, at: now.wall)
            }
            host.feed(.publishGossip(HourlyUserQuota.gossipKey, usage.encodeForGossip(at: now.wall)))
        }
        host.loop.scheduleTimer(at: now.instant + HourlyLimits.gossipInterval) { [weak self] in self?.gossipUsage() }
    }

    func check(_ quota: Quota) -> HourlyUserQuota.ReservationResult {
        usage.checkLimits(quota.user, recipients: 1, quota.limits, at: Clock.wall())
    }

    func charge(_ quota: Quota, messages: Int, recipients: Int) async -> HourlyUserQuota.ReservationResult {
        await reserve(QuotaRequest(user: quota.user, messages: messages, recipients: recipients, limits: quota.limits))
    }

    private func reserve(_ question: QuotaRequest) async -> HourlyUserQuota.ReservationResult {
        let living = host.withNode { $0.live(at: Clock.now()) }
        if let counter = HourlyUserQuota.countingNode(of: question.user, among: living), counter != localNode,
            let answer = await host.peerRequests.ask(counter, question.encoded, timeout: HourlyLimits.timeout),
            let taken = HourlyUserQuota.ReservationResult(answer: answer)
        {
            return taken
        }
        return usage.reserve(
            question.user, messages: question.messages, recipients: question.recipients, question.limits,
            at: Clock.wall())
    }

    /// Answers a peer's quota request; nil if the request is of another kind.
    func answer(peer what: [UInt8]) -> [UInt8]? {
        QuotaRequest(what).map {
            usage.reserve(
                $0.user, messages: $0.messages, recipients: $0.recipients, $0.limits, at: Clock.wall()
            ).encodedResponse
        }
    }
}

/// A request to reserve quota for a user. It carries the limits from the requesting node's configuration.
private struct QuotaRequest {
    /// The first byte. It distinguishes this request from other peer requests, which are JSON and begin with a brace.
    private static let typeByte: UInt8 = 1

    var user: String
    var messages: Int
    var recipients: Int
    var limits: HourlyUserQuota.Limits

    init(user: String, messages: Int, recipients: Int, limits: HourlyUserQuota.Limits) {
        self.user = user
        self.messages = messages
        self.recipients = recipients
        self.limits = limits
    }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.write(QuotaRequest.typeByte)
        writer.writeString(user)
        // 0 encodes "no limit", since real limits are positive.
        for number in [recipients, limits.messages ?? 0, limits.recipients ?? 0] {
            writer.writeVarint(UInt64(max(0, number)))
        }
        // A request that ends here counts as one message.
        if messages > 1 { writer.writeVarint(UInt64(messages)) }
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        guard bytes.first == QuotaRequest.typeByte else { return nil }
        var reader = ByteReader(bytes)
        do throws(MalformedBytes) {
            _ = try reader.read(UInt8.self)
            user = try reader.readText()
            recipients = Int(UInt32(clamping: try reader.readVarint()))
            let (messages, recipients) = (
                Int(clamping: try reader.readVarint()), Int(clamping: try reader.readVarint())
            )
            limits = HourlyUserQuota.Limits(
                messages: messages == 0 ? nil : messages, recipients: recipients == 0 ? nil : recipients)
            self.messages = reader.isAtEnd ? 1 : Int(UInt32(clamping: try reader.readVarint()))
        } catch {
            return nil
        }
    }
}

extension HourlyUserQuota.ReservationResult {
    /// The encoded response: the seconds to wait, 0 if granted, or `UInt64.max` if it can never be granted.
    fileprivate var encodedResponse: [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .granted: writer.writeVarint(0)
        case .wait(let time): writer.writeVarint(UInt64(max(1, time.inSeconds.rounded(.up))))
        case .exceedsHourlyLimit: writer.writeVarint(.max)
        }
        return writer.bytes
    }

    fileprivate init?(answer: [UInt8]) {
        var reader = ByteReader(answer)
        guard let seconds = try? reader.readVarint(), reader.isAtEnd else { return nil }
        self =
            seconds == 0 ? .granted : seconds == .max ? .exceedsHourlyLimit : .wait(.seconds(Int64(clamping: seconds)))
    }
}
