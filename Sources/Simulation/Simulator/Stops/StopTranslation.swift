import Cluster
import Journal
import Node
import Primitives

// Translates the oracle's terms into what the services give to a node.

extension PlainRule {
    var subject: MailRule.Subject {
        switch self {
        case .domain(let domain): return .toDomain(domain)
        case .userAtDomain(let user, let domain): return .userToProvider(user, provider: domain)
        case .suspendedUser(let user): return .user(user)
        case .suspendedSender(let sender): return .from(sender)
        case .reputation(let user):
            guard let scope = SenderScope(user: user) else { preconditionFailure("every user has a name") }
            return .sender(scope)
        }
    }
}

extension PlainOptOut {
    var key: String {
        switch self {
        case .suppression(let address), .complaint(let address): Suppression.key(address)
        case .unsubscribe(let address, let user, let list):
            Unsubscription.prefix + Unsubscription(user: user, list: list ?? "*", address: address).key
        }
    }

    func record(version: RecordVersion) -> ClusterRecord {
        let write =
            switch self {
            case .suppression(let address):
                Suppression(address: address, cause: .manual, reason: "", by: "operator", at: version.wall, until: nil)
                    .write
            case .complaint(let address):
                Suppression(
                    address: address, cause: .complaint, reason: "", by: Node.systemActorName, upstream: "up1",
                    at: version.wall, until: Suppression.never
                ).write
            case .unsubscribe: RecordWrite(key: key, value: [1])
            }
        return ClusterRecord(key: key, value: write.value, version: version, expiry: write.expiry)
    }
}

extension PlainRelease {
    func command(on message: MessageID) -> Command {
        var command = Command(.release, message, by: "operator")
        switch self {
        case .byID: command.scope = .everything
        case .byFilter(let filter): command.scope = .named(by: filter.queueFilter)
        case .ofRule(let rule): command.scope = .rules([rule.subject])
        case .ofUncertainty: command.scope = .only(.uncertain)
        case .restoration: command.verb = .restore
        }
        return command
    }
}

extension PlainFilter {
    fileprivate var queueFilter: QueueFilter {
        var filter = QueueFilter()
        switch self {
        case .user(let user): filter.user = user
        case .sender(let sender): filter.from = sender
        case .domain(let domain): filter.to = "@" + domain
        }
        return filter
    }
}
