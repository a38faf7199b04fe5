internal import Configuration
internal import EventLoop
internal import IMAP
internal import Primitives
internal import SMTP

/// One pass over the new messages in a mailbox's inbox and spam folder.
struct MailboxScan {
    private enum Outcome { case done, notRecorded, unfetched }

    /// With this many postponed messages in a folder, later ones wait, so that the position fits into its record.
    private static let maximumPostponed = 60
    /// Beyond this number or time, a message that the server does not produce is given up. It may have been deleted.
    private static let maximumUnfetched = 20
    private static let fetchPatience = Duration.hours(1)
    /// For servers that do not mark their folders, such as Exchange Online.
    private static let usualSpamFolders = ["junk", "spam", "junk email", "junk e-mail"]
    private static let usualOtherFolders = [
        "archive", "drafts", "sent", "sent items", "sent messages", "trash", "deleted items",
    ]

    let watch: MailboxWatch
    let connection: IMAPConnection
    /// Returns false to get the message again in the next pass.
    let visit: (MailboxMessage) async -> Bool
    /// Called with the UID of a message that is given up.
    let skip: (UInt32) -> Void

    /// Advances the positions as far as it gets, also if it throws. Returns why a message may be in a folder that was not read.
    func run(_ state: inout MailboxState) async throws(IMAPError) -> String? {
        try await read(.inbox, from: &state.inbox)
        let (folders, doubt) = try await spamFolders()
        // A folder that does not exist yet is empty. When it appears, all its messages are new.
        if folders.isEmpty { state.spam = .unread } else { try await read(folders[0], from: &state.spam) }
        if folders.count < 2 { state.secondSpam = .unread } else { try await read(folders[1], from: &state.secondSpam) }
        return doubt
    }

    private func spamFolders() async throws(IMAPError) -> (found: [IMAPFolder], doubt: String?) {
        guard watch.account.spamFolder != .off else { return ([], nil) }
        let folders = try await connection.run(.list).folders.filter { $0.name.uppercased() != "INBOX" }
        func isNamed(_ folder: IMAPFolder, oneOf names: [String]) -> Bool {
            let name = folder.name.lowercased()
            return names.contains(name.removing(prefix: "inbox.") ?? name)
        }
        var found =
            folders.filter(\.isMarkedAsSpam)
            + folders.filter { !$0.isMarkedAsSpam && isNamed($0, oneOf: Self.usualSpamFolders) }
        if case .named(let name) = watch.account.spamFolder {
            let named = folders.filter { $0.name == name }
            if named.isEmpty, let usual = found.first {
                throw IMAPError("spamFolder: the mailbox has no folder \(name), but one named \(usual.name)")
            }
            found = named
        }
        guard found.isEmpty,
            let other = folders.first(where: { !$0.hasOtherUse && !isNamed($0, oneOf: Self.usualOtherFolders) })
        else { return (found, nil) }
        return ([], "the spam folder is not known, and may be \(other.name): set spamFolder to its name, or to \"off\"")
    }

    private func read(_ folder: IMAPFolder, from stored: inout MailboxState.Position?) async throws(IMAPError) {
        var (position, unread) = try await examine(folder, since: stored)
        defer { stored = position }
        var earlier = position.postponed[...]
        while case let batch = Array(earlier.prefix(IMAPCommand.maximumHeadersPerFetch)), !batch.isEmpty {
            record(try await read(batch, isSpam: folder != .inbox), in: &position)
            earlier = earlier.dropFirst(batch.count)
        }
        while case let batch = Array(unread.prefix(IMAPCommand.maximumHeadersPerFetch)), let last = batch.last {
            guard position.postponed.count < Self.maximumPostponed else {
                throw IMAPError("\(position.postponed.count) messages wait for a node that is down")
            }
            record(try await read(batch, isSpam: folder != .inbox), in: &position)
            position.lastUID = last
            unread = unread.dropFirst(batch.count)
        }
    }

    private func record(_ outcomes: [(uid: UInt32, Outcome)], in position: inout MailboxState.Position) {
        let now = Clock.wall().milliseconds / 1000
        var (postponed, unfetched) = (Set(position.postponed), position.unfetchedSince ?? [:])
        for (uid, outcome) in outcomes {
            if outcome == .done { postponed.remove(uid) } else { postponed.insert(uid) }
            unfetched[uid] = outcome == .unfetched ? min(unfetched[uid] ?? now, now) : nil
        }
        for (uid, since) in unfetched.sorted(by: { $0.key < $1.key })
        where unfetched.count > Self.maximumUnfetched || .seconds(now - since) >= Self.fetchPatience {
            unfetched[uid] = nil
            postponed.remove(uid)
            skip(uid)
        }
        (position.postponed, position.unfetchedSince) = (postponed.sorted(), unfetched.isEmpty ? nil : unfetched)
    }

    private func examine(_ folder: IMAPFolder, since stored: MailboxState.Position?) async throws(IMAPError) -> (
        MailboxState.Position, unread: ArraySlice<UInt32>
    ) {
        let status = try await connection.run(.examine(folder))
        guard let validity = status.uidValidity else { throw IMAPError("the server gives no UIDVALIDITY") }
        // Courier gives no UIDNEXT.
        let announced = status.nextUID.flatMap { $0 > 0 ? $0 : nil }
        if let stored, stored.uidValidity == validity, stored.lastUID < announced ?? .max {
            let found =
                stored.lastUID + 1 == announced
                ? [] : try await connection.run(.searchFrom(uid: stored.lastUID + 1)).foundUIDs
            return (stored, found.filter { $0 > stored.lastUID }.sorted()[...])
        }
        let last =
            if let announced { announced - 1 } else {
                try await connection.run(.searchFrom(uid: 1)).foundUIDs.max() ?? 0
            }
        // Bounces from before the first pass are left alone: a block that has long ended would move mail.
        let isEmpty = last == 0 || stored == nil && watch.isForBounces
        // Reports match mail of the last seven days, and the server compares dates in its own time zone.
        let since = Clock.wall() + .days(watch.isForBounces ? -8 : -2)
        let found = isEmpty ? [] : try await connection.run(.searchSince(since)).foundUIDs.filter { $0 > 0 }.sorted()
        return (MailboxState.Position(uidValidity: validity, lastUID: found.first.map { $0 - 1 } ?? last), found[...])
    }

    /// A message that the server does not produce must not hold up the others. Exchange may even reply OK, and have it later.
    private func read(_ uids: [UInt32], isSpam: Bool) async throws(IMAPError) -> [(uid: UInt32, Outcome)] {
        let (responses, refusal) = try await connection.exchange(.fetchHeaders(uids))
        let messages = responses.messages
        var outcomes: [(uid: UInt32, Outcome)] = []
        for uid in uids {
            if let message = messages.first(where: { $0.uid == uid && !$0.content.isEmpty }) {
                outcomes.append((uid, try await offer(message, isSpam: isSpam)))
            } else {
                outcomes +=
                    refusal == nil || uids.count == 1 ? [(uid, .unfetched)] : try await read([uid], isSpam: isSpam)
            }
        }
        return outcomes
    }

    private func offer(_ message: IMAPMessage, isSpam: Bool) async throws(IMAPError) -> Outcome {
        let header = DeliveredHeader(message.content)
        var content = message.content
        if watch.isForBounces {
            guard header.mayBeReport else { return .done }
            guard let whole = try await connection.exchange(.fetchMessage(message.uid)).responses.messages.first,
                !whole.content.isEmpty
            else {
                return .unfetched
            }
            content = whole.content
        }
        let offered = MailboxMessage(header: header, isSpam: isSpam, arrivedAt: message.arrivedAt, content: content)
        return await visit(offered) ? .done : .notRecorded
    }
}
