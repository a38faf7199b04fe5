internal import Routing
internal import SMTP

/// What happens to a recipient instead of what `FailoverPolicy` would decide.
enum DirectRecipientAction {
    case retryInNextSession(Reply), retryLater(Reply), failOver(Reply)
}

/// The replies of one transaction with an MX host, and what follows from them for the rest of the try.
struct DirectReplies {
    private struct Rejection {
        let recipient: UInt32
        let reply: Reply
        let stage: Stage
        /// Nil if the session ended without a reply.
        let meaning: Classification?

        var blocksSourceAddress: Bool { meaning?.blocksSourceIPAddress(reply, at: stage) == true }
        var isGreylisting: Bool { meaning?.replyClass == .greylisted }
        var concernsRecipient: Bool {
            (meaning?.attribution == .recipient || reply.hasRecipientStatus) && stage != .mail
        }

        /// Throttling that cannot be about one recipient or domain.
        var throttlesSite: Bool {
            meaning?.attribution.isThrottling == true && !concernsRecipient
                && (stage == .mail || reply.code == 421 || reply.containsIPAddress)
        }
    }

    private let directTry: DirectTry
    private let resultOrigin: LaneConnection.ResultOrigin
    private let rejections: [Rejection]
    private let sourceBlockRejections: [Rejection]
    private let delivered: Int
    private let isIncomplete: Bool

    init(
        _ results: [SMTP.RecipientResult], for recipients: [UInt32], of mail: DirectTry,
        _ source: LaneConnection.ResultOrigin, classify: (Reply, Stage, _ recipient: UInt32) -> Classification
    ) {
        self.directTry = mail
        self.resultOrigin = source
        rejections = zip(recipients, results).compactMap { Self.rejection(of: $0, $1, classify) }
        delivered = results.count(where: \.isDelivered)
        // A host that takes some of the recipients does not block the address.
        sourceBlockRejections = delivered > 0 || mail.usesNextMXHost ? [] : rejections.filter(\.blocksSourceAddress)
        isIncomplete = results.contains(where: \.isLeftForNextTransaction)
    }

    var hasDelivered: Bool { delivered > 0 }
    var hasRejections: Bool { !rejections.isEmpty }
    var greylisted: [UInt32] { rejections.filter { $0.isGreylisting && $0.reply.isTransient }.map(\.recipient) }
    /// Whether the first host throttles all mail.
    var isThrottling: Bool { !directTry.usesNextMXHost && rejections.contains(where: \.throttlesSite) }

    /// What the replies show about the source address.
    var sourceResults: [SourceAddressMonitor.Result] {
        let failed = rejections.count(where: \.reply.isPermanent)
        var found = [
            SourceAddressMonitor.Result.replies(sent: delivered, deferred: rejections.count - failed, failed: failed)
        ]
        if let block = sourceBlockRejections.first { found.append(.blocked(block.reply)) }
        return found
    }

    /// The actions that apply if there is no further session.
    func actions(hasOtherSource: Bool, hasOtherUpstream: Bool) -> [UInt32: DirectRecipientAction] {
        var actions: [UInt32: DirectRecipientAction] = [:]
        func keep(_ rejection: Rejection, stays: Bool) {
            let leaves = !stays && hasOtherUpstream
            actions[rejection.recipient] = leaves ? .failOver(rejection.reply) : .retryLater(rejection.reply)
        }
        // A later try can use an address that is not blocked.
        if hasOtherSource { for block in sourceBlockRejections { keep(block, stays: false) } }
        for rejection in rejections {
            if rejection.isGreylisting || rejection.concernsRecipient, rejection.reply.isTransient {
                keep(rejection, stays: true)
            } else if directTry.usesNextMXHost, let first = directTry.fallbackState, isOverruled(rejection, by: first) {
                keep(rejection, stays: first.recipientsWithoutFailover.contains(rejection.recipient))
            } else if rejection.meaning?.attribution == .access, !rejection.blocksSourceAddress,
                !directTry.hosts.prefers(resultOrigin.host)
            {
                // A backup host denies relaying. The preferred one may be back soon.
                keep(rejection, stays: false)
            }
        }
        return actions
    }

    /// Plans a session from another address or at the next host, and changes the actions of the recipients that get it.
    func planFallbackSession(
        from address: String, hasOtherSource: Bool, hasNextHost: Bool, _ actions: inout [UInt32: DirectRecipientAction]
    )
        -> DirectTry?
    {
        guard !directTry.usesNextMXHost, !isIncomplete else { return nil }
        var mail = directTry
        var detour = mail.fallbackState ?? DirectTry.FallbackState(lane: resultOrigin.lane)
        var moving = rejections.filter(\.reply.isTransient)
        if !sourceBlockRejections.isEmpty, hasOtherSource, detour.blockedSource == nil {
            moving = sourceBlockRejections
            detour.blockedSource = address
        } else if !moving.isEmpty, let others = mail.hosts.without(resultOrigin.host),
            hasNextHost
        {
            mail.hosts = others
            detour.sourceForNextHost = address
        } else {
            return nil
        }
        detour.remote = resultOrigin.remote
        for rejection in moving {
            detour.replies[rejection.recipient] = rejection.reply
            if rejection.isGreylisting || rejection.concernsRecipient {
                detour.recipientsWithoutFailover.insert(rejection.recipient)
            }
            actions[rejection.recipient] = .retryInNextSession(rejection.reply)
        }
        mail.fallbackState = detour
        return mail
    }

    /// Whether the first host's deferral counts for more than this reply of the next. Backup hosts are often outdated, and
    /// deny relaying or lack new mailboxes.
    private func isOverruled(_ rejection: Rejection, by first: DirectTry.FallbackState) -> Bool {
        let against = rejection.meaning?.attribution
        if rejection.reply.isPermanent, against == .forbidden { return false }
        if first.recipientsWithoutFailover.contains(rejection.recipient) { return true }
        return rejection.reply.isPermanent && against != .recipient && against != .message
    }

    private static func rejection(
        of recipient: UInt32, _ result: SMTP.RecipientResult, _ classify: (Reply, Stage, UInt32) -> Classification
    )
        -> Rejection?
    {
        let reply: Reply
        switch result.outcome {
        case .delivered, .unanswered, .notSent(.tooManyRecipients, _), .notSent(.notPermitted, _): return nil
        case .deferred(let received), .failed(let received): reply = received
        case .notSent(let reason, let received):
            reply = received.flatMap { $0.isTransient ? $0 : nil } ?? Reply(451, 4, 4, 2, reason.description)
        }
        let meaning = result.reply.map { classify($0, result.stage, recipient) }
        return Rejection(recipient: recipient, reply: reply, stage: result.stage, meaning: meaning)
    }
}

extension SMTP.RecipientResult {
    var isLeftForNextTransaction: Bool {
        if case .notSent(.tooManyRecipients, _) = outcome { true } else { false }
    }
}
