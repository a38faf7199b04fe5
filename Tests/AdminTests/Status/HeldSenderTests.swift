import Cluster
import Primitives
import TestSupport
import Testing

@testable import Admin
@testable import ClusterStatus
@testable import Node
@testable import NodeServices

@Suite("A held sender in status", .timeLimited)
struct HeldSenderTests {
    private let shop: SenderScope

    init() throws { shop = try #require(SenderScope(user: "shop")) }

    @Test("Baton's hold on all mail of a user or client is degraded", arguments: ["shop", ""])
    func wholeSender(user: String) async throws {
        let sender = try #require(SenderScope(user: user, client: "192.0.2.7"))
        let status = try await status(with: [automaticHold(on: sender).write])
        #expect(status.verdict == .degraded)
        #expect(status.problems.map(\.name) == ["sender-held"])
    }

    @Test("mail is late only while Baton's own hold keeps some", arguments: [0, 1], [false, true])
    func headline(heldMessages: Int, isAutomatic: Bool) async throws {
        let manual = MailRule(.sender(shop), .hold, by: "ann", reason: "", at: FixedSource.time)
        let status = try await status(
            with: [(isAutomatic ? automaticHold(on: shop) : manual).write], held: heldMessages)
        #expect(status.outcome?.delivery == (isAutomatic && heldMessages > 0 ? .impaired : .normal))
    }

    @Test("Baton's hold on a campaign or a loop is a warning")
    func campaign() async throws {
        var (list, tag) = (shop, shop)
        (list.list, tag.tag) = ("news", "offer")
        let parts = [
            list, tag, shop.narrowed(broadcast: JournalID(ULID(high: 1, low: 1))), shop.narrowed(traffic: .bulk),
            shop.narrowed(content: 7), shop.narrowed(traffic: .repeated),
        ]
        let status = try await status(with: parts.map { automaticHold(on: $0).write })
        #expect(status.verdict == .healthy && status.warnings == parts.count)
    }

    @Test("an operator's hold is a warning, whatever the operator's name", arguments: ["ann", "baton"])
    func operatorsHold(name: String) async throws {
        let rule = MailRule(.sender(shop), .hold, by: name, reason: "", at: FixedSource.time)
        let status = try await status(with: [rule.write])
        #expect(status.verdict == .healthy && status.warnings == 1)
    }

    @Test("a hold that 0.5.0 stored is judged by its author's name", arguments: ["ann", "baton"])
    func releasedHold(name: String) async throws {
        var write = MailRule(.sender(shop), .hold, by: name, reason: "", at: FixedSource.time).write
        var fields = try #require(RecordFields(write.value))
        fields[.automatic] = ""
        write = RecordWrite(key: write.key, value: fields.bytes)
        #expect(try await status(with: [write]).verdict == (name == "baton" ? .degraded : .healthy))
    }

    @Test("more recent holds than status lists do not hide it")
    func manyHolds() async throws {
        let loops = (1...60).map { automaticHold(on: shop.narrowed(content: $0), at: FixedSource.time + .minutes(1)) }
        let status = try await status(with: (loops + [automaticHold(on: shop)]).map(\.write))
        #expect(status.verdict == .degraded)
    }

    private func automaticHold(on scope: SenderScope, at time: WallTime = FixedSource.time) -> MailRule {
        MailRule(automaticHoldOn: .sender(scope), reason: "bounces", at: time)
    }

    private func status(with writes: [RecordWrite], held: Int = 0) async throws -> StatusAnswer {
        let source = FixedSource()
        source.state.withLock { $0.status.queue.held = held }
        #expect(await source.write(writes) == .done)
        return try await get("/api/v1/status", AdminAPI(source.features, requestOrigin: .unixSocket)).decoded()
    }
}
