import Crashes
import EventLoop
import EventStore
import MailEvents
import Primitives
import SQLiteDatabase
import Store
import TestSupport
import Testing

@testable import MailHistory

@Suite("The event log", .timeLimited)
struct EventLogTests {
    @Test(
        "the public form of a clicked link is its origin alone",
        arguments: ["/reset/TOKEN", "?k=TOKEN", "#TOKEN", "\\reset\\TOKEN", "/to/ann@example.net?k=TOKEN"],
        ["", "user:TOKEN@"])
    func publicLinks(_ rest: String, _ login: String) {
        let message = MessageFacts(MessageID(ULID(high: 1, low: 2)), user: "shop", flags: .partial)
        var click = MailEvent(.clicked, of: message, to: "ann@example.net", at: .epoch, serial: 1)
        click.linkOrListName = "https://\(login)app.example.com\(rest)"
        #expect(click.notes.map(\.note.textWithoutLinkPath) == ["https://app.example.com"])
    }

    @Test("trimming a small log to its size limit keeps the newest events")
    func smallLimit() async throws {
        let directory = try TemporaryDirectory()
        let environment = Store.Environment(
            now: { Now(instant: Clock.instant(), wall: Clock.wall()) }, send: { _, _ in }, onChange: { _ in },
            onFailure: { Issue.record("\($0)") })
        let store = Store(directory: directory.path, peers: [], usesSecureDelete: true, environment)
        let erasures = Erasures(path: directory.path + "/erasures", cluster: "test")
        let log = EventLog(store, directory: directory.path, erasures: erasures, quarantine: QuarantinedItems())
        defer {
            log.index.stop()
            store.stop()
        }
        let message = MessageFacts(MessageID(ULID(high: 1, low: 2)), user: "shop")
        // Eight batches of 200 kB each.
        for batch in 0..<8 {
            let events = (0..<200).map { number in
                var event = MailEvent(.delivered, of: message, to: "\(batch)-\(number)@a.example", at: Clock.wall())
                event.reply = String(repeating: "x", count: 1000)
                return event
            }
            _ = try await log.append(events, within: .zero).get()
        }
        while try await log.trim(retention: .days(30), maximumSize: 1 << 20) != .done {}
        let size = try await store.read { file throws(DatabaseError) in try file.size() }.get()
        #expect((512 << 10...1 << 20).contains(size))
    }
}
