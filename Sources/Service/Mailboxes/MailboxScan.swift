internal import Configuration
internal import EventLoop
internal import IMAP
internal import Primitives
internal import SMTP

/// One pass over the new messages in a mailbox's inbox and spam folder.
struct MailboxScan {
    /// With this many postponed messages in a folder, later ones wait, so that the position fits into its record.
    private static let maximumPostponed = 100
    /// For servers that do not mark the folder, such as Exchange Online.
    private static let usualSpamFolders = ["junk", "spam", "junk email", "junk e-mail", "inbox.junk", "inbox.spam"]

    let watch: MailboxWatch
    let connection: IMAPConnection
    /// Returns false to get the message again in the next pass.
    let visit: (MailboxMessage) async -> Bool

    /// Advances the positions as far as it gets, also if it throws.
    func run(_ state: inout MailboxState) async throws(IMAPError) {
        try await read(.inbox, from: &state.inbox)
        guard let folder = try await spamFolder() else { return state.spam = nil }
        try await read(folder, from: &state.spam)
    }

    private func spamFolder() async throws(IMAPError) -> IMAPFolder? {
        guard watch.account.spamFolder != .off else { return nil }
        let folders = try await connection.run(.list).folders.filter { $0.name.uppercased() != "INBOX" }
        if case .named(let name) = watch.account.spamFolder {
            guard let named = folders.first(where: { $0.name == name }) else {
                throw IMAPError("spamFolder: the mailbox has no folder \(name) beside its inbox")
            }
            return named
        }
        let found =
            folders.first(where: \.isMarkedAsSpam)
            ?? folders.first { Self.usualSpamFolders.contains($0.name.lowercased()) }
        // A canary in an unknown spam folder would count as lost.
        guard found != nil || watch.isForBounces else {
            throw IMAPError("the spam folder is not known: set spamFolder to its name, or to \"off\" if there is none")
        }
        return found
    }

    private func read(_ folder: IMAPFolder, from stored: inout MailboxState.Position?) async throws(IMAPError) {
        var (position, unread) = try await examine(folder, since: stored)
        defer { stored = position }
        let isSpam = folder != .inbox
        var earlier = position.postponed[...]
        while case let batch = Array(earlier.prefix(IMAPCommand.maximumHeadersPerFetch)), !batch.isEmpty {
            let again = try await read(batch, isSpam: isSpam)
            position.postponed.removeAll { batch.contains($0) && !again.contains($0) }
            earlier = earlier.dropFirst(batch.count)
        }
        while case let batch = Array(unread.prefix(IMAPCommand.maximumHeadersPerFetch)), let last = batch.last {
            guard position.postponed.count < Self.maximumPostponed else {
                throw IMAPError(
                    "\(position.postponed.count) messages wait for a node that is down, or cannot be fetched")
            }
            position.postponed += try await read(batch, isSpam: isSpam)
            position.lastUID = last
            unread = unread.dropFirst(batch.count)
        }
    }

    private func examine(_ folder: IMAPFolder, since stored: MailboxState.Position?) async throws(IMAPError) -> (
        MailboxState.Position, unread: ArraySlice<UInt32>
    ) {
        let status = try await connection.run(.examine(folder))
        guard let validity = status.uidValidity, let next = status.nextUID, next > 0 else {
            throw IMAPError("the server gives no UIDVALIDITY or UIDNEXT")
        }
        if let stored, stored.uidValidity == validity, stored.lastUID < next {
            let found =
                stored.lastUID + 1 == next
                ? [] : try await connection.run(.searchFrom(uid: stored.lastUID + 1)).foundUIDs
            return (stored, found.filter { $0 > stored.lastUID }.sorted()[...])
        }
        // Bounces from before the first pass are left alone: a block that has long ended would move mail.
        let isEmpty = next == 1 || stored == nil && watch.isForBounces
        // Reports match mail of the last seven days, and the server compares dates in its own time zone.
        let since = Clock.wall() + .days(watch.isForBounces ? -8 : -2)
        let found = isEmpty ? [] : try await connection.run(.searchSince(since)).foundUIDs.filter { $0 > 0 }.sorted()
        return (MailboxState.Position(uidValidity: validity, lastUID: (found.first ?? next) - 1), found[...])
    }

    /// Returns the messages to postpone. One that the server cannot produce must not hold up the others.
    private func read(_ uids: [UInt32], isSpam: Bool) async throws(IMAPError) -> [UInt32] {
        let (responses, refusal) = try await connection.exchange(.fetchHeaders(uids))
        let messages = responses.messages
        var postponed: [UInt32] = []
        for uid in uids {
            if let message = messages.first(where: { $0.uid == uid }) {
                if try await !offer(message, isSpam: isSpam) { postponed.append(uid) }
            } else if refusal != nil {
                postponed += uids.count == 1 ? [uid] : try await read([uid], isSpam: isSpam)
            }
        }
        return postponed
    }

    private func offer(_ message: IMAPMessage, isSpam: Bool) async throws(IMAPError) -> Bool {
        let header = DeliveredHeader(message.content)
        var content = message.content
        if watch.isForBounces {
            guard header.mayBeReport else { return true }
            let (responses, refusal) = try await connection.exchange(.fetchMessage(message.uid))
            guard let whole = responses.messages.first else { return refusal == nil }
            content = whole.content
        }
        return await visit(
            MailboxMessage(header: header, isSpam: isSpam, arrivedAt: message.arrivedAt, content: content))
    }
}
