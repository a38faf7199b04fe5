import MailAPI
import Synchronization
import Templates
import TestSupport
import Testing

@Suite(.timeLimited) final class TemplateCacheTests: Sendable {
    private let cache = TemplateCache(maximumBytes: 100_000)
    private let revision = Mutex(0)

    private func load(_ name: String, _ text: String) throws {
        let library = TemplateLibrary(cache: cache, key: "shop") { [self] _, _ in
            let seen = revision.withLock { $0 }
            return (TemplateContent(dialect: .baton, text: text), { self.revision.withLock { $0 == seen } })
        }
        _ = try library.render(name, version: nil, [], field: "template")
    }

    /// Renders on a shared thread; nil if that gives up.
    private func cached(_ name: String, version: String? = nil, key: String = "shop", items: Int = 0) -> String? {
        let library = TemplateLibrary(cache: cache, key: key, loader: nil)
        let list = TemplateValue.list(Array(repeating: .null, count: items))
        let output = try? library.render(name, version: version, [("items", list)], field: "template").output
        #expect(library.needsOwnThread == (output == nil))
        return output?.parts[.text]
    }

    @Test func aTemplateIsKeptUntilTheStoreChanges() throws {
        #expect(cached("a") == nil)
        try load("a", "first")
        try load("a", "never loaded")
        #expect(cached("a") == "first")
        revision.withLock { $0 += 1 }
        #expect(cached("a") == nil)
        try load("a", "second")
        #expect(cached("a") == "second")
    }

    @Test func otherKeysVersionsAndSpellingsDoNotGetIt() throws {
        try load("\u{e9}", "text")
        #expect(cached("\u{e9}") == "text")
        #expect(
            [cached("\u{e9}", key: "other"), cached("\u{e9}", version: "1"), cached("e\u{301}")] == [nil, nil, nil])
    }

    @Test func memoryIsBounded() throws {
        let names = (0..<100).map(String.init)
        for name in names { try load(name, String(repeating: "x", count: 5000)) }
        #expect((1...10).contains(names.count { cached($0) != nil }))
        try load("tags", String(repeating: "{{a}}", count: 1000))
        #expect(cached("tags") == nil && cached("99") != nil)
    }

    @Test func costlyRenderingLeavesTheSharedThread() throws {
        try load("steps", "{{#each items}}x{{/each}}")
        try load("bytes", "{{#each items}}\(String(repeating: "x", count: 5000)){{/each}}")
        #expect(cached("steps", items: 3) == "xxx" && cached("bytes", items: 3) != nil)
        #expect(cached("steps", items: 20_000) == nil && cached("bytes", items: 60) == nil)
    }

    @Test(arguments: [("Hello", false), ("Hello %recipient%", true)])
    func substitutionLeavesTheSharedThread(text: String, leaves: Bool) throws {
        try load("a", text)
        var request = MailAPIRequest(
            "/v3/example.com/messages", "from=a@example.com&to=b@example.net&subject=s&template=a",
            type: "application/x-www-form-urlencoded")
        request.templates = TemplateLibrary(cache: cache, key: "shop", loader: nil)
        #expect(((try? request.mail()) == nil) == leaves)
        #expect(request.templates?.needsOwnThread == leaves)
    }
}
