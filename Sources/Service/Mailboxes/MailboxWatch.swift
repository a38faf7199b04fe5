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
