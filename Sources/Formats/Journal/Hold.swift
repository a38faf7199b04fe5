package import Primitives

/// What a recipient is held for. The raw value is stored in frames and backups.
package struct HoldCause: RawRepresentable, Hashable, Codable, Sendable {
    package let rawValue: String

    package init(rawValue: String) { self.rawValue = rawValue }

    /// - Parameter key: The key of the rule's cluster record, which begins with `rule/`.
    package init(ruleKey key: String) { rawValue = key }

    /// A hold on this message alone.
    package static let message = HoldCause(rawValue: "message")
    /// The recipient may have the message already.
    package static let uncertain = HoldCause(rawValue: "uncertain")
    /// Releases up to 0.5.0 held mail after a rejection, mostly in a bounce storm.
    package static let rejection = HoldCause(rawValue: "rejection")
    package static let quarantine = HoldCause(rawValue: "quarantine")
    /// The address was not in `recipients.allow`.
    package static let notAllowed = HoldCause(rawValue: "not-allowed")
    /// The recipient is cancelled, and can still be restored.
    package static let cancelled = HoldCause(rawValue: "cancelled")
    /// A rule's hold in a frame of 0.5.0 or earlier. Only its reason names the rule.
    package static let unnamedRule = HoldCause(rawValue: "rule/")

    package var isRule: Bool { rawValue.hasPrefix(bytes: HoldCause.unnamedRule.rawValue) }
}

package struct Hold: Hashable, Codable, Sendable {
    package var cause: HoldCause
    package var by: String
    package var reason: String

    package init(_ cause: HoldCause, by: String, reason: String) {
        (self.cause, self.by, self.reason) = (cause, by, reason)
    }

    /// The hold that an outcome with `isHeld` stands for.
    package init(after result: RecipientResult) {
        let code = result.code == 0 ? "" : "\(result.code) "
        let reply = code + String(decoding: result.reply.characterSafePrefix(256), as: UTF8.self)
        self.init(result.status == .unanswered ? .uncertain : .rejection, by: CommandRecord.systemIssuer, reason: reply)
    }
}

/// What a `hold` or `release` frame does to the holds of its recipients.
package struct HoldChange: Hashable, Sendable {
    /// A rule that no longer applies to the recipients. A later rule with the same key does.
    package struct Exemption: Hashable, Sendable {
        package var rule: HoldCause
        package var createdAt: WallTime

        package init(rule: HoldCause, createdAt: WallTime) { (self.rule, self.createdAt) = (rule, createdAt) }
    }

    package var added: HoldCause?
    package var ended: [HoldCause]
    package var exemptions: [Exemption]

    package init(adding added: HoldCause? = nil, ending ended: [HoldCause] = [], exemptions: [Exemption] = []) {
        (self.added, self.ended, self.exemptions) = (added, ended, exemptions)
    }
}

/// The holds on one recipient, at most one for each cause, and the rules from which operators have released it.
package struct RecipientHolds: Hashable, Sendable {
    package private(set) var all: [Hold] = []
    package private(set) var exemptions: [HoldChange.Exemption] = []

    package init() {}

    package var isHeld: Bool { !all.isEmpty }

    package func contains(_ cause: HoldCause) -> Bool { all.contains { $0.cause == cause } }

    package mutating func add(_ hold: Hold) {
        if !contains(hold.cause) { all.append(hold) }
    }

    /// Applies a `hold` frame, after which the recipient is always held.
    package mutating func apply(hold command: CommandRecord) {
        let change = command.holdChange ?? impliedChange(of: command)
        end(change)
        if let cause = change.added ?? (isHeld ? nil : .message) {
            add(Hold(cause, by: command.issuedBy, reason: command.reason))
        }
    }

    /// Applies a `release` frame, after which the recipient is never held.
    package mutating func apply(release command: CommandRecord) {
        if let change = command.holdChange { end(change) }
        endAll()
    }

    package mutating func endAll() { all = [] }

    private mutating func end(_ change: HoldChange) {
        all.removeAll { change.ended.contains($0.cause) }
        for exemption in change.exemptions {
            exemptions.removeAll { $0.rule == exemption.rule }
            exemptions.append(exemption)
        }
    }

    /// Releases up to 0.5.0 stored no cause, but their own holds have fixed reasons.
    private func impliedChange(of command: CommandRecord) -> HoldChange {
        if command.restorableUntil != nil { return HoldChange(adding: .cancelled) }
        if contains(.cancelled) { return HoldChange(ending: [.cancelled]) }
        let causes: [(issuer: String, text: String, cause: HoldCause)] = [
            (CommandRecord.systemIssuer, " is suspended by ", .unnamedRule),
            (CommandRecord.systemIssuer, "it may have been delivered already", .uncertain),
            (CommandRecord.systemIssuer, "quarantined because it crashed a node", .quarantine),
            (AcceptRecord.restoreClientAddress, ", where it was queued as ", .uncertain),
        ]
        let known = causes.first { command.issuedBy == $0.issuer && command.reason.contains(bytes: $0.text) }
        return HoldChange(adding: known?.cause ?? .message)
    }
}
