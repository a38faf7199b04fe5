internal import Primitives

/// The clients that wait for admission, and how long the node has been unable to admit them.
struct WaitingClients: Sendable {
    struct Client: Sendable {
        let ticket: Ticket
        let arrival: Instant
        let deadline: Instant
    }

    /// Each holds a connection, and at most the part of a message that is not spooled.
    static let limit = 1000

    /// Oldest first.
    private var queues: [Admission.Need: Deque<Client>] = [:]
    private(set) var count = 0
    private var unableSince: Instant?

    mutating func recordAbility() { unableSince = nil }

    mutating func recordInability(at now: Instant) { unableSince = unableSince ?? now }

    /// False once the node has been unable for the whole wait, or too many clients wait.
    func hasRoom(at now: Instant) -> Bool { count < WaitingClients.limit && now < deadline(at: now) }

    mutating func add(_ ticket: Ticket, for need: Admission.Need, at now: Instant) {
        let client = Client(ticket: ticket, arrival: now, deadline: deadline(at: now))
        queues[need, default: Deque()].append(client)
        count += 1
    }

    func first(for need: Admission.Need) -> Client? { queues[need]?.first }

    mutating func removeFirst(for need: Admission.Need) {
        if queues[need]?.popFirst() != nil { count -= 1 }
    }

    private func deadline(at now: Instant) -> Instant { (unableSince ?? now) + Admission.longestWait }
}
