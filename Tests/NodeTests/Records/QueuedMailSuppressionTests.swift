import Cluster
import Journal
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Suppressions of queued mail", .timeLimited)
struct QueuedMailSuppressionTests {
    enum Source: CaseIterable { case address, domain, importedBounce, complaint, bounce }

    private static func entry(_ source: Source, at time: WallTime, lasting: Duration? = nil) -> Suppression {
        let isAutomatic = source == .complaint || source == .bounce
        let cause: Suppression.Cause =
            source == .complaint ? .complaint : source == .bounce || source == .importedBounce ? .bounce : .manual
        return Suppression(
            address: source == .domain ? "@b.example" : "ann@b.example", cause: cause, reason: "\(source)",
            by: isAutomatic ? Node.systemActorName : "me", upstream: "up", at: time,
            until: lasting.map { time + $0 } ?? (isAutomatic ? Suppression.never : nil))
    }

    /// Lets every due message go, and returns who got mail.
    private func mailed(by probe: NodeProbe) throws -> [String] {
        var mailed: [String] = []
        for _ in 0..<4 {
            probe.advance(.milliseconds(10))
            for upstream in probe.wanted { try probe.connect(upstream) }
            for transaction in probe.runningTransactions {
                mailed += transaction.request.recipients.map(\.description)
                probe.end(transaction, .delivered)
            }
        }
        return mailed
    }

    @Test(
        "an opt-out stops scheduled mail and mail in a lane, but a bounce does not", arguments: Source.allCases,
        [false, true])
    func queued(source: Source, isScheduled: Bool) throws {
        let probe = NodeProbe("up").started()
        _ = probe.submit(to: "Ann@b.example", "bob@c.example") {
            if isScheduled { $0.envelope.options.hold = .interval(60) }
        }
        probe.store(Self.entry(source, at: probe.now.wall).write)
        if isScheduled { probe.advance(.seconds(61)) }
        let mailed = try mailed(by: probe)
        #expect(mailed.contains("bob@c.example"))
        #expect(mailed.contains("Ann@b.example") == (source == .bounce))
    }

    @Test(
        "queued mail is sent if the list is off, the entry was removed, or it is the archive copy",
        arguments: ["off", "removed", "archive"])
    func spared(reason: String) throws {
        let probe = NodeProbe("up") {
            if reason == "off" { $0.suppressions.check = .off }
            if reason == "archive" { $0.recipients.archive = [Address(parsed: Array("ann@b.example".utf8))] }
        }.started()
        _ = probe.submit(to: "ann@b.example")
        let write = Self.entry(.address, at: probe.now.wall).write
        probe.store(write)
        if reason == "removed" { probe.store(RecordWrite(key: write.key, value: nil)) }
        #expect(try mailed(by: probe) == ["ann@b.example"])
    }

    @Test(
        "an entry for an alias stops its queued mail, but one for a client's ORCPT does not", arguments: [true, false])
    func alias(isOurs: Bool) throws {
        let (alias, target) = (
            Address(parsed: Array("ann@b.example".utf8)), Address(parsed: Array("bob@c.example".utf8))
        )
        let probe = NodeProbe("up") { if isOurs { $0.recipients.aliases[alias] = [target] } }.started()
        var options = RecipientOptions()
        options.originalRecipient = alias.asOriginalRecipient
        _ = probe.submit(to: "bob@c.example") { $0.envelope.options.set(options, of: 0) }
        probe.store(Self.entry(.address, at: probe.now.wall).write)
        #expect(try mailed(by: probe).contains("bob@c.example") != isOurs)
    }

    @Test("a complaint replaces a bounce's entry, and neither time nor a later bounce ends it")
    func complaint() throws {
        let probe = NodeProbe("up") { $0.suppressions.expiry = .hours(1) }.started()
        let ann = Address(parsed: Array("ann@b.example".utf8))
        for cause in [Suppression.Cause.bounce, .complaint, .bounce] {
            probe.call { $0.suppress(ann, cause: cause, reason: "", upstream: "up", user: "shop") }
        }
        probe.advance(.hours(2))
        let entry = try #require(probe.suppression(of: ann))
        #expect(entry.cause == .complaint && entry.expiresAt == nil && entry.isCaused(by: "shop"))
    }

    @Test("adding never shortens or weakens an entry", arguments: Source.allCases, Source.allCases)
    func merging(oldSource: Source, newSource: Source) {
        let lengths: [Duration?] = [.days(1), .days(90), nil]
        for (oldIndex, oldLength) in lengths.enumerated() {
            for (newIndex, newLength) in lengths.enumerated() {
                let old = Self.entry(oldSource, at: .epoch, lasting: oldLength)
                let new = Self.entry(newSource, at: .epoch, lasting: newLength)
                let merged = new.merged(with: old)
                #expect(merged.expiresAt == lengths[max(oldIndex, newIndex)].map { WallTime.epoch + $0 })
                #expect(merged.isOptOut == (old.isOptOut || new.isOptOut))
                #expect(old.cause == .bounce || merged.cause != .bounce)
                #expect(old.isAutomatic || !merged.isAutomatic)
            }
        }
    }
}
