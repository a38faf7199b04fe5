// The oracle's own terms. This file and `StopOracle.swift` import nothing, so they share no code with Baton.

/// One recipient of one message.
struct PlainRecipient: Hashable {
    /// The message's number, in the order of submission.
    let message: Int
    let position: Int
    let user: String
    let sender: String
    let list: String?
    let mailbox: String
    let domain: String

    var address: String { "\(mailbox)@\(domain)" }
}

enum PlainRule: Hashable {
    case domain(String)
    /// `reputation hold`.
    case reputation(user: String)
    case userAtDomain(user: String, domain: String)
    /// `queue suspend --hold`, of a user or of an envelope sender.
    case suspendedUser(String), suspendedSender(String)

    func covers(_ recipient: PlainRecipient) -> Bool {
        switch self {
        case .domain(let domain): recipient.domain == domain
        case .reputation(let user), .suspendedUser(let user): recipient.user == user
        case .userAtDomain(let user, let domain): recipient.user == user && recipient.domain == domain
        case .suspendedSender(let sender): recipient.sender == sender
        }
    }

    /// A suspension is promised only for mail that is submitted later.
    var coversQueuedMail: Bool {
        switch self {
        case .domain, .reputation, .userAtDomain: true
        case .suspendedUser, .suspendedSender: false
        }
    }
}

enum PlainOptOut: Hashable {
    case suppression(address: String), complaint(address: String)
    /// Without a list, from all of the user's lists.
    case unsubscribe(address: String, user: String, list: String?)

    func covers(_ recipient: PlainRecipient) -> Bool {
        switch self {
        case .suppression(let address), .complaint(let address): recipient.address == address
        case .unsubscribe(let address, let user, let list):
            recipient.address == address && recipient.user == user && recipient.list != nil
                && (list == nil || list == recipient.list)
        }
    }
}

enum PlainStop: Hashable {
    case hold, uncertainty
    /// A cancellation that can be restored, and one that cannot.
    case cancellation, removal
    case rule(PlainRule)
    case optOut(PlainOptOut)

    /// Whether each node must learn of it by itself. The others move with their message.
    var isClusterWide: Bool {
        switch self {
        case .rule, .optOut: true
        case .hold, .uncertainty, .cancellation, .removal: false
        }
    }
}

enum PlainFilter: Hashable {
    case user(String), sender(String), domain(String)

    func selects(_ recipient: PlainRecipient) -> Bool {
        switch self {
        case .user(let user): recipient.user == user
        case .sender(let sender): recipient.sender == sender
        case .domain(let domain): recipient.domain == domain
        }
    }

    func names(_ rule: PlainRule) -> Bool {
        switch rule {
        case .domain(let domain): self == .domain(domain)
        case .reputation(let user), .suspendedUser(let user), .userAtDomain(let user, _): self == .user(user)
        case .suspendedSender(let sender): self == .sender(sender)
        }
    }
}

enum PlainRelease {
    case byID
    case byFilter(PlainFilter)
    case ofRule(PlainRule)
    case ofUncertainty
    case restoration

    func ends(_ stop: PlainStop) -> Bool {
        switch (self, stop) {
        case (.byID, .hold), (.byID, .uncertainty), (.byID, .rule): true
        case (.byFilter, .hold), (.byFilter, .uncertainty): true
        case (.byFilter(let filter), .rule(let rule)): filter.names(rule)
        case (.ofRule(let ended), .rule(let rule)): ended == rule
        case (.ofUncertainty, .uncertainty), (.restoration, .cancellation): true
        default: false
        }
    }
}
