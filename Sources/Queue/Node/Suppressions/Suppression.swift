package import Cluster
package import Primitives
package import SMTP

/// An address or a whole domain that gets no mail. It is kept in the store (`store.md`, 'Suppressions').
package struct Suppression: Hashable, Sendable {
    package enum Cause: String, Hashable, Sendable, CaseIterable {
        /// Added through the API, by an operator or a program.
        case manual = "hand"
        /// An upstream reported that the mailbox does not exist.
        case bounce
        /// The recipient complained about a message.
        case complaint
    }

    package static let kind = "suppression"
    package static let prefix = "suppression/"
    /// The longest address, in bytes, that fits into a record's key.
    package static let maximumAddressBytes = ClusterRecords.maximumKeyBytes - prefix.utf8.count

    /// The `until` of an automatic entry that never expires: 9999-01-01. Such an entry needs a date, because that marks it as
    /// automatic, and because the store's index by user has only entries with an expiry.
    package static let never = WallTime(milliseconds: 253_370_764_800_000)

    /// The address in its original case, or `@example.com` for a whole domain.
    package var address: String
    package var cause: Cause
    package var reason: String
    package var by: String
    package var upstream: String
    /// The SMTP user or API key whose mail caused the entry; empty if there is none or it is unknown.
    package var user = ""
    package var at: WallTime
    /// The expiry in the store; see `expiresAt`.
    package var until: WallTime?

    package init(
        address: String, cause: Cause, reason: String, by: String, upstream: String = "", at: WallTime,
        until: WallTime?
    ) {
        self.address = address
        self.cause = cause
        self.reason = reason
        self.by = by
        self.upstream = upstream
        self.at = at
        self.until = until
    }

    /// The key under which an entry is written.
    package static func key(_ address: String) -> String { prefix + canonicalAddress(address) }

    /// The keys to look up. Releases up to 0.3.0 stored an international address as it was spelled.
    package static func keys(_ address: String) -> [String] { spellings(of: address).map { prefix + $0 } }

    /// Nil for a record that this version does not understand.
    package init?(_ record: ClusterRecord) {
        guard let key = record.key.removing(prefix: Suppression.prefix) else { return nil }
        self.init(key: key, value: record.value, until: record.expiry)
    }

    /// - Parameter key: Without `prefix`.
    package init?(key: String, value: [UInt8], until: WallTime?) {
        guard let texts = RecordFields(value) else { return nil }
        let spelled = texts[.address]
        address = spelled.isEmpty ? key : spelled
        cause = Cause(rawValue: texts[.cause]) ?? .manual
        reason = texts[.reason]
        by = texts[.by]
        upstream = texts[.upstream]
        user = texts[.user]
        at = texts.at
        self.until = until
    }

    package var write: RecordWrite {
        var texts = RecordFields()
        if address != canonicalAddress(address) { texts[.address] = address }
        texts[.cause] = cause.rawValue
        texts[.reason] = String(reason.prefix(Suppression.maximumReasonLength))
        texts[.by] = String(by.prefix(64))
        texts[.upstream] = upstream
        texts[.user] = user
        texts.at = at
        return RecordWrite(key: Suppression.key(address), value: texts.bytes, expiry: until)
    }

    /// Whether Baton added the entry. It checks several fields, as imports have causes too and an operator may be named "baton".
    package var isAutomatic: Bool {
        by == Node.systemActorName && cause != .manual && !upstream.isEmpty && until != nil
    }

    var isBrief: Bool { isAutomatic && until.map { $0 - at <= KnownRecipients.briefSuppression } == true }

    /// When the entry expires; nil if it never does.
    package var expiresAt: WallTime? { until == Suppression.never ? nil : until }

    /// Whether somebody has decided that the address gets no mail. The other entries come from bounces, which may be mistakes or
    /// the subject of an alert, so they spare queued mail and Baton's alerts.
    package var isOptOut: Bool { !isAutomatic || cause != .bounce }

    /// The entry to store when this one is added to `old`. It lasts as long as the longer of the two. An opt-out keeps its cause
    /// and reason against an entry that is shorter, automatic or about a bounce.
    package func merged(with old: Suppression) -> Suppression {
        let (end, oldEnd) = (until ?? Suppression.never, old.until ?? Suppression.never)
        let isWeaker = end < oldEnd || isAutomatic && !old.isAutomatic || cause == .bounce && old.cause != .bounce
        var merged = old.isOptOut && isWeaker ? old : self
        merged.until = max(end, oldEnd)
        if !merged.isAutomatic { merged.until = merged.expiresAt }
        return merged
    }

    /// Whether this user's mail caused the entry. An API key can see, delete and bypass only such entries.
    package func isCaused(by user: String) -> Bool { isAutomatic && !user.isEmpty && self.user == user }

    /// The longest reason that is stored, in characters.
    package static let maximumReasonLength = 400

    /// The rejection to show to this user. It omits the reason, if that may be another user's bounce or an operator's note.
    package func refusal(for user: String) -> Reply {
        user.isEmpty || isCaused(by: user) ? refusal : Reply(550, 5, 1, 1, "This address is on the suppression list")
    }

    /// The reply to RCPT, or the reason in the bounce, for a suppressed recipient.
    package var refusal: Reply {
        let why = reason.isEmpty ? "" : ": " + reason.printableASCII(160)
        let what = address.removing(prefix: "@").map { "All of \($0)" } ?? "This address"
        return Reply(
            550, 5, 1, 1,
            "\(what.printableASCII(280)) has been on the suppression list since "
                + "\(at.rfc3339.prefix(10)) (\(cause.descriptionPhrase))\(why)"
        )
    }
}

extension Suppression.Cause {
    package var descriptionPhrase: String {
        switch self {
        case .manual: "added manually"
        case .bounce: "after a bounce"
        case .complaint: "after a complaint"
        }
    }
}
