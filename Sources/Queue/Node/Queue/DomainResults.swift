internal import Primitives
internal import Routing
internal import SMTP

/// What one transaction shows about each of its recipient domains.
struct DomainResults {
    /// One recipient of each domain, and the domain's deferral; nil if the domain works. `isAtMailbox` says that
    /// only this recipient was deferred, and after `MAIL`.
    private(set) var domains: [(address: Address, deferral: Reply?, isAtMailbox: Bool)] = []
    private var positions: [UInt64: Int] = [:]

    /// A normal response for one recipient outweighs the deferrals of the others.
    mutating func add(_ result: SMTP.RecipientResult, for address: Address, deferral: Reply?) {
        let works = result.provesDomainResponded
        guard works || deferral != nil else { return }
        if let known = positions[address.domainHash] {
            if works { domains[known].deferral = nil }
            domains[known].isAtMailbox = false
        } else {
            positions[address.domainHash] = domains.count
            domains.append((address, works ? nil : deferral, !result.stage.isBeforeMail && result.stage != .mail))
        }
    }

    /// The result's reply if it is a deferral caused by the recipient's domain.
    ///
    /// - Parameter isPaced: Whether a relay host's throttling of this recipient lowers a rate instead.
    static func deferral(
        in result: SMTP.RecipientResult, isDirect: Bool, isPaced: Bool,
        classify: (Reply) -> Classification
    ) -> Reply? {
        // Greylisting is no failure, and its clock starts only with a first try.
        if let reply = result.reply, reply.isTransient, classify(reply).replyClass == .greylisted { return nil }
        if isDirect, let reply = result.directDeferral { return reply }
        guard case .deferred(let reply) = result.outcome,
            result.stage == .rcpt || result.stage == .data || result.stage == .finalDot
        else { return nil }
        switch classify(reply).attribution {
        case .destination, .domain: return reply
        case .pace where isDirect: return reply.hasRecipientStatus ? nil : reply
        case .pace: return isPaced ? nil : reply
        case .concurrency: return isDirect ? reply : nil
        case .nothing: return concernsDestination(reply, at: result.stage) ? reply : nil
        default: return nil
        }
    }
}

extension SMTP.RecipientResult {
    /// With direct delivery, the deferral to attribute to the domain when its host fails or drops the session.
    fileprivate var directDeferral: Reply? {
        switch outcome {
        case .notSent(.tooManyRecipients, _), .notSent(.notPermitted, _), .notSent(.undecided, _): nil
        case .notSent(let reason, let reply): reply ?? Reply(451, 4, 4, 2, reason.description)
        case .deferred(let reply) where stage == .mail: reply
        case .delivered, .deferred, .failed, .unanswered: nil
        }
    }

    /// Whether the domain responded: it accepted the message, or permanently rejected only this recipient or message.
    fileprivate var provesDomainResponded: Bool {
        switch outcome {
        case .delivered: true
        case .failed(let reply): !reply.concernsUpstream(at: stage)
        case .deferred, .notSent, .unanswered: false
        }
    }
}
