import Primitives
import TestSupport
import Testing

@testable import Store

@Suite("Exporting the store", .timeLimited)
struct ExportTests {
    @Test(
        "pages that are read during writes and removals add up to the store at the last page",
        arguments: 0..<scaled(4, full: 20))
    func duringWrites(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let (source, target) = (try StoreFile(":memory:"), try StoreFile(":memory:"))
        let now = WallTime(milliseconds: 1000)
        func write(_ count: Int) throws {
            let entries = (0..<count).map { _ in
                let number = Int.random(in: 0..<300, using: &random)
                return StoreEntry(
                    collection: "x", key: "\(number % 100)", value: number < 100 ? [] : [UInt8(number / 2)])
            }
            _ = try source.commit(entries, .write, session: 1, at: now)
        }
        try write(200)
        var next: StoreExport.Cursor? = StoreExport.Cursor(session: 0, position: 0)
        var pages: [[UInt8]] = []
        while let cursor = next {
            try write(3)
            let page = try source.export(after: cursor, bytes: 1000)
            pages.append(page.encodedEntries)
            next = page.next
        }
        #expect(pages.count > 3)
        for page in pages.shuffled(using: &random) {
            _ = try target.commit(StoreExport.decode(page), .merge, session: 3, at: now)
        }
        #expect(
            try target.scan("x", after: "", limit: 1000, at: now).entries
                == source.scan("x", after: "", limit: 1000, at: now).entries)
    }
}
