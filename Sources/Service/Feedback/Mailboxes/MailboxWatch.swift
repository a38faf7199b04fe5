package import Configuration
package import Primitives
internal import Routing
package import SMTP

package struct MailboxMessage: Sendable {
    package let header: DeliveredHeader
    package let isSpam: Bool
    package let arrivedAt: WallTime?
    /// The start of the message with `Purpose.bounces`, and otherwise its header.
    let content: [UInt8]
}

/// What one pass over a mailbox says about a message that it has not found.
package enum MailboxPass: Sendable {
    /// The pass read everything, except messages that the server has not produced. The latest of those appeared at this time.
    case complete(unfetchedSince: WallTime?)
    /// The message may be in a folder that is not read.
    case doubtful(reason: String)
    /// The next pass may well succeed.
    case interrupted
    /// The mailbox has been unreadable for a while, or the login was refused.
    case failed(reason: String)
}

/// A mailbox, and what it is read for.
package struct MailboxWatch: Hashable, Sendable {
    package enum Purpose: Hashable, Sendable {
        /// Reads the headers of all messages.
        case canaries(seed: Address)
        /// Reads the messages that may be reports.
        case bounces(upstream: String)
    }

    let account: Configuration.IMAPAccount
    let purpose: Purpose

    package init(_ account: Configuration.IMAPAccount, for purpose: Purpose) {
        (self.account, self.purpose) = (account, purpose)
    }

    var isForBounces: Bool { if case .bounces = purpose { true } else { false } }

    var subject: String {
        switch purpose {
        case .canaries(let seed): seed.description
        case .bounces(let upstream): upstream
        }
    }

    /// Leaves out the server, whose name may change. Another mailbox has another UIDVALIDITY.
    var recordName: String { hexadecimal(Array(SHA256.hash(Array("\(subject) \(account.login.user)".utf8)).prefix(8))) }
}
