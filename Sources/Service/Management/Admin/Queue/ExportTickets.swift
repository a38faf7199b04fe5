internal import Platform
internal import Primitives
internal import Synchronization

/// The reads that were audited in advance. Losing a ticket is safe, because its reads are then audited one by one.
final class ExportTickets: Sendable {
    enum ExportedPart { case content, storedFields }

    private struct Ticket {
        let token, user: String
        let expiry: ContinuousClock.Instant
        var unreadIDsByPart: [ExportedPart: Set<String>]
    }

    private static let maximumTickets = 16
    private static let lifetime = Duration.minutes(60)

    private let tickets = Mutex<[Ticket]>([])

    func issue(for ids: Set<String>, to user: String) -> String {
        let ticket = Ticket(
            token: hexadecimal(randomBytes(16)), user: user, expiry: .now + Self.lifetime,
            unreadIDsByPart: [.content: ids, .storedFields: ids])
        tickets.withLock { $0 = Array($0.suffix(Self.maximumTickets - 1)) + [ticket] }
        return ticket.token
    }

    /// Whether the ticket covers this read. It covers each part of a message once.
    func redeem(_ token: String, for part: ExportedPart, of id: String, by user: String) -> Bool {
        tickets.withLock { tickets in
            tickets.removeAll { $0.expiry < .now }
            guard let index = tickets.firstIndex(where: { $0.token == token && $0.user == user }) else { return false }
            return tickets[index].unreadIDsByPart[part]?.remove(id) != nil
        }
    }
}
