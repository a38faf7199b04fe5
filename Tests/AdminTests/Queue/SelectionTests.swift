import Primitives
import Relay
import TestSupport
import Testing

@testable import Admin
@testable import Node
@testable import QueueControl

@Suite("Selecting queued mail", .timeLimited)
struct SelectionTests {
    private let cluster = FixedCluster()

    /// Gives the node a one message for each entry, and returns their ids.
    @discardableResult
    private func queue(_ details: [MessageDetails?]) -> [MessageID] {
        let messages = details.indices.map { FixedSource.message(UInt64($0 + 1)) }
        cluster["a"].state.withLock {
            $0.messages = messages
            $0.details = Dictionary(uniqueKeysWithValues: zip(messages.map(\.id), details))
        }
        return messages.map(\.id)
    }

    private func act(_ body: String) async throws -> QueueActionAnswer {
        try await post("/api/v1/queue/actions", body, cluster.api("b")).decoded()
    }

    @Test("a message that cannot be read is left alone, and counted")
    func unreadable() async throws {
        let ids = queue([MessageDetails(client: "", tags: ["reset"]), nil, MessageDetails(client: "", tags: ["spam"])])
        let answer = try await act(#"{"verb":"hold","filter":{"tag":"reset"}}"#)
        #expect(answer.matched == 1 && answer.unchecked == 1)
        #expect(cluster["a"].state.withLock { $0.commands.map(\.message) } == [ids[0]])
        let preview = try await act(#"{"verb":"hold","all":true,"dryRun":true}"#)
        #expect(preview.matched == 3 && preview.unchecked == nil && preview.groups?.counted == 2)
    }

    @Test("groups add up over pages, and only the largest are kept")
    func groups() async throws {
        let count = QueueWalk.usualPageSize + 100
        queue((0..<count).map { MessageDetails(client: "10.0.0.9", tags: [$0 % 50 == 0 ? "reset" : "spam-\($0)"]) })
        let groups = try #require(try await act(#"{"verb":"hold","all":true,"dryRun":true}"#).groups)
        #expect(groups.counted == count && groups.client.map(\.messages) == [count] && groups.subject == nil)
        #expect(groups.tag.count == 20 && groups.tag[0].name == "reset" && groups.tag[0].messages == count / 50)
    }

    @Test("a summary counts a queue of several pages")
    func summary() async throws {
        let count = 50_100
        cluster["a"].state.withLock {
            $0.messages = (1...count).map {
                FixedSource.message(UInt64($0), to: $0 > 50_000 ? "a@new.example" : "a@old.example")
            }
        }
        let answer: QueueSummaryAnswer = try await get("/api/v1/queue/summary", cluster.api("a")).decoded()
        #expect(answer.matched == count && answer.counted == count && answer.rows.map(\.messages) == [50_000, 100])
    }

    @Test("a node of 0.5.0 makes a new filter fail before any node acts, but not an old one")
    func olderPeer() async throws {
        queue([MessageDetails(client: "", tags: ["reset"])])
        cluster["b"].state.withLock { $0.status.peers[1].gossipValues["version"] = Array("0.5.0".utf8) }
        let refusal = await post(
            "/api/v1/queue/actions", #"{"verb":"hold","filter":{"tag":"reset"}}"#, cluster.api("b"))
        #expect(refusal.status == 409 && cluster["a"].state.withLock { $0.commands.isEmpty })
        #expect(try await act(#"{"verb":"hold","filter":{"to":"ann"}}"#).outcomes == ["done": 1])
    }
}
