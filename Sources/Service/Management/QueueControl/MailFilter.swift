internal import Cluster
package import Node
package import NodeServices
internal import Primitives

/// The conditions by which operators select mail, in the queue or in the history. All that are set must match. The names are the
/// keys in JSON and in queries.
package struct MailFilter: Codable, Hashable, Sendable {
    package var to: String?
    package var from: String?
    package var user: String?
    /// An IP address. It matches a client that has logged in only together with `user`.
    package var client: String?
    package var provider: String?
    package var messageId: String?
    package var upstream: String?
    package var state: String?
    package var olderThan: String?
    package var since: String?
    package var tag: String?
    package var list: String?
    package var broadcast: String?
    /// Words of the subject that the history has recorded.
    package var subject: String?
    package var uncertain: Bool?
    /// Selects the mail of a held sender for a bulk action. Used only in requests between nodes.
    package var sender: SenderScope?

    /// The keys that users may give.
    package static let userKeys = BodyField.all(in: Self()).map(\.name).filter { $0 != "sender" }

    private static var textParameters: KeyValuePairs<QueueParameter, WritableKeyPath<Self, String?>> {
        [
            .to: \.to, .from: \.from, .user: \.user, .client: \.client, .provider: \.provider, .messageId: \.messageId,
            .upstream: \.upstream, .state: \.state, .olderThan: \.olderThan, .since: \.since, .tag: \.tag,
            .list: \.list,
            .broadcast: \.broadcast, .subject: \.subject,
        ]
    }

    package init() {}

    /// Reads the parameters that belong to a selection. Throws for one that the endpoint does not know.
    package init<Name>(query: Query<Name>) throws(ServiceError) {
        for (name, value) in try query.validated() {
            let parameter = QueueParameter(rawValue: name.rawValue)
            if parameter == .uncertain { uncertain = value != "0" && value != "false" }
            if let path = Self.textParameters.first(where: { $0.key == parameter })?.value {
                self[keyPath: path] = value
            }
        }
    }

    package var isEmpty: Bool { self == MailFilter() }

    package var query: Query<QueueParameter> {
        var query: Query<QueueParameter> = [:]
        for (name, path) in Self.textParameters { query[name] = self[keyPath: path] }
        query[.uncertain] = uncertain == true ? "1" : nil
        return query
    }

    package func minimumAge() throws(ServiceError) -> Duration? {
        guard let olderThan else { return nil }
        guard let duration = Duration(text: olderThan) else {
            throw ServiceError("olderThan: expected a duration such as 2h, got \(olderThan)")
        }
        return duration
    }

    /// The address that a client with a login must have.
    var addressOfUser: String? { user?.isEmpty == false && client?.isEmpty == false ? client : nil }
}

extension NodeServices {
    /// Throws if a running node is too old for the selection, because the result would lack its mail.
    package func requireSupport(of selection: MailFilter) async throws(ServiceError) {
        let conditions: KeyValuePairs = [
            "since": selection.since, "tag": selection.tag, "list": selection.list, "broadcast": selection.broadcast,
            "subject": selection.subject, "user and client": selection.addressOfUser,
        ]
        guard let name = conditions.first(where: { $0.value != nil })?.key else { return }
        try await requireSupport(for: "select by \(name)")
    }

    /// Throws while a node runs 0.5.0, which lacks this ability.
    package func requireSupport(for ability: String) async throws(ServiceError) {
        for node in await otherNodes() where node.status.isAlive {
            guard let release = node.gossipText("version").flatMap(Release.init), release < .firstWithSelections else {
                continue
            }
            throw ServiceError(
                "\(node.name) runs \(release), which cannot \(ability); upgrade it first", .conflict)
        }
    }
}
