package import SMTP

/// What a node tells a client that asks to proceed (`protocol.md`, 'Admission').
package enum Admission: Sendable {
    /// What the client is about to do.
    package enum Need: CaseIterable, Sendable {
        /// A login, or any request with an API key. The node must have every confirmed change.
        case login
        /// A new SMTP transaction, which needs what a login and a message need.
        case transaction
        /// A message whose transaction or request has begun. The node must be able to store it.
        case message
    }

    case open
    /// The obstacle is new and may soon pass, so the client should wait with `NodeEvent.admissionRequested`.
    case wait(Reply)
    case refused(Reply)

    /// Long enough for a takeover after a short outage, and shorter than the 10 s after which many HTTP clients give up.
    package static let longestWait = Duration.seconds(8)
    /// How often a host submits one message that keeps getting `Reply.notStored`.
    package static let maximumSubmissions = 3

    package var obstacle: Reply? {
        switch self {
        case .open: nil
        case .wait(let reply), .refused(let reply): reply
        }
    }
}

extension Reply {
    /// No node will ever deliver the message under this id, so the host may wait for admission and submit it under a new one.
    package static let notStored = Reply(451, 4, 3, 0, "The message could not be stored, send it again")
}

extension SubmissionAnswer {
    package var isNotStored: Bool { if case .refused(let reply) = self { reply == .notStored } else { false } }
}
