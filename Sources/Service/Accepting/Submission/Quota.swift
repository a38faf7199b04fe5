package import Authentication
internal import Primitives
package import SMTP

/// The hourly limits of an SMTP user or API key.
package struct Quota: Sendable {
    package let user: String
    package let limits: HourlyUserQuota.Limits

    /// Nil if there are no limits.
    package init?(user: String, _ limits: HourlyUserQuota.Limits) {
        guard !limits.isEmpty else { return nil }
        self.user = user
        self.limits = limits
    }

    /// At MAIL: the rejection if the quota is used up.
    package func check(on node: any NodeGateway) -> Reply? { reply(node.check(self), recipients: 1) }

    /// Counts a message, or returns the rejection.
    func charge(recipients: Int, on node: any NodeGateway) async -> Reply? {
        reply(await node.charge(self, messages: 1, recipients: recipients), recipients: recipients)
    }

    func reply(_ result: HourlyUserQuota.ReservationResult, recipients: Int) -> Reply? {
        let amounts = [limits.messages.map { "\($0) messages" }, limits.recipients.map { "\($0) recipients" }]
        let limit = "\(user.printableASCII) may send \(amounts.compactMap(\.self).joined(separator: " and ")) per hour"
        return switch result {
        case .granted: nil
        case .wait(let time): Reply(450, 4, 7, 1, "\(limit); try again in \(time.shortDescription)")
        case .exceedsHourlyLimit:
            Reply(554, 5, 7, 1, "\(limit), but this message has \(recipients) recipients: send it to fewer")
        }
    }
}
