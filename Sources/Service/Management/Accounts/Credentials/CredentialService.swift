package import Campaigns
internal import Cluster
internal import Configuration
package import NodeServices

/// The API keys, SMTP users and DKIM keys of the cluster.
package struct CredentialService: Service {
    package let services: NodeServices
    package let caller: Caller
    let broadcastHost: BroadcastHost

    package init(_ services: NodeServices, _ broadcasts: BroadcastHost, for caller: Caller) {
        (self.services, self.broadcastHost, self.caller) = (services, broadcasts, caller)
    }

    /// Writes and audits the records, and waits until the nodes use them.
    func activateRecords(_ writes: [RecordWrite], as subject: String) async throws(ServiceError) {
        if let size = writes.map(\.value.count).max(), size > ClusterRecords.maximumValueBytes {
            throw ServiceError(
                "\(subject) takes \(size) bytes, and the limit is \(ClusterRecords.maximumValueBytes); "
                    + "shorten a list of senders by using domains or patterns with *")
        }
        try EnsureMode.endIfDryRun()
        try await auditAndRequireMajority(services.records.write(writes), as: .init(subject))
    }

    static func validate(name: String, senders: [String], messages: Int?, recipients: Int?) throws(ServiceError) {
        if let problem = UsersFile.problem(of: name) { throw ServiceError("\(name): \(problem)") }
        guard !senders.isEmpty else {
            throw ServiceError(
                "senders: expected the addresses or domains that \(name) may send as, or [\"*\"] for any")
        }
        if let wrong = senders.first(where: { !UsersFile.isSenderPattern($0) }) {
            throw ServiceError("senders: expected addresses, domains or *, got \(wrong)")
        }
        for case (let key, let limit?) in [("messagesPerHour", messages), ("recipientsPerHour", recipients)]
        where !UsersFile.hourlyLimitRange.contains(limit) {
            throw ServiceError("\(key): expected 1 to \(UsersFile.hourlyLimitRange.upperBound), got \(limit)")
        }
    }

    static func randomText(
        _ count: Int, of letters: String = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
    ) -> String {
        var random = SystemRandomNumberGenerator()
        return String((0..<count).compactMap { _ in letters.randomElement(using: &random) })
    }
}
