internal import Primitives
internal import SMTP

/// The rules that hold mail for its sender's reputation.
struct SenderHolds: Sendable {
    /// After this many holds for a sender's loops or broadcasts, the next one is widened.
    private static let maximumNarrowHolds = 10
    /// The same for the holds on lists, tags and bulk mail within a day. They are few, because a leaked key can change its tags.
    static let maximumCategoryHolds = 2

    private(set) var scopes: Set<SenderScope> = []
    private var bySender: [SenderScope: [(scope: SenderScope, rule: MailRule)]] = [:]

    var isEmpty: Bool { scopes.isEmpty }

    mutating func add(_ rule: MailRule, for scope: SenderScope) {
        scopes.insert(scope)
        bySender[scope.wholeSenderScope, default: []].append((scope, rule))
    }

    func scopes(of sender: SenderScope) -> [SenderScope] { bySender[sender]?.map(\.scope) ?? [] }

    func contains(_ scope: SenderScope) -> Bool { scopes(of: scope.wholeSenderScope).contains { $0.contains(scope) } }

    /// The rules that cover one recipient's copy of a message.
    func rules(for address: Address, of message: borrowing Message) -> [MailRule] {
        guard !isEmpty, let sender = message.sender else { return [] }
        var found: [MailRule] = []
        for (scope, rule) in bySender[sender] ?? [] where scope.selects(message, to: address) { found.append(rule) }
        return found
    }

    /// How many of the sender's lists, tags or its bulk mail Baton has put on hold within the last day.
    func recentCategoryHoldCount(of sender: SenderScope, at now: WallTime) -> Int {
        bySender[sender]?.count { $0.scope.hasCategories && $0.rule.isAutomatic && now - $0.rule.at < .days(1) } ?? 0
    }

    /// The scope to hold after a finding: a wider one, if narrow holds have not stopped the sender.
    func widened(_ scope: SenderScope, at now: WallTime) -> SenderScope {
        let (sender, held) = (scope.wholeSenderScope, scopes(of: scope.wholeSenderScope))
        if scope.content != nil {
            let contents = Set(held.compactMap(\.content))
            return contents.count < Self.maximumNarrowHolds ? scope : sender.narrowed(traffic: .repeated)
        }
        let isExhausted =
            scope.hasCategories
            ? recentCategoryHoldCount(of: sender, at: now) >= Self.maximumCategoryHolds
            : held.count { !$0.selectsKindOfMail } >= Self.maximumNarrowHolds
        guard isExhausted else { return scope }
        return scope.categories.isBulk ? sender.narrowed(traffic: .bulk) : sender
    }
}
