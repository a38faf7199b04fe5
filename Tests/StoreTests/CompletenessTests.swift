import Foundation
import Primitives
import TestSupport
import Testing

@testable import Store

@Suite("Whether a store is complete", .timeLimited)
struct CompletenessTests {
    typealias State = CompletenessMark.State

    /// Runs a store until it has a usable file, and returns the state that a later process finds.
    private func stateAfterRun(in folder: TemporaryDirectory) async throws -> State? {
        let store = Store(
            directory: folder.path + "/store", peers: [], completeness: CompletenessMark(of: "store", in: folder.path),
            Store.Environment(now: { TestStore.now }, send: { _, _ in }, onChange: { _ in }, onFailure: { _ in }))
        defer { store.stop() }
        await store.tick(peers: [])
        try await store.finishSalvage()
        return CompletenessMark(of: "store", in: folder.path).reading.state
    }

    @Test("a file that is damaged, empty or missing stays lost", arguments: ["intact", "damaged", "empty", "missing"])
    func loss(condition: String) async throws {
        let folder = try TemporaryDirectory()
        let file = URL(filePath: folder.path + "/store/store.db")
        #expect(try await stateAfterRun(in: folder) == .fresh)
        if condition == "damaged" { try Data(repeating: 1, count: 8192).write(to: file) }
        if condition == "empty" { try Data().write(to: file) }
        if condition == "missing" { try FileManager.default.removeItem(at: file.deletingLastPathComponent()) }
        for _ in 0..<2 { #expect(try await stateAfterRun(in: folder) == (condition == "intact" ? .fresh : .lost)) }
    }

    @Test("the file of an earlier release is complete unless it is damaged", arguments: [false, true])
    func unmarked(isDamaged: Bool) async throws {
        let folder = try TemporaryDirectory()
        _ = try await stateAfterRun(in: folder)
        try FileManager.default.removeItem(atPath: folder.path + "/store.fresh")
        if isDamaged { try Data(repeating: 1, count: 8192).write(to: URL(filePath: folder.path + "/store/store.db")) }
        #expect(try await stateAfterRun(in: folder) == (isDamaged ? .lost : .complete))
    }

    @Test("a copy that is lost again while it is being filled stays lost")
    func lostAgain() throws {
        let folder = try TemporaryDirectory()
        let mark = CompletenessMark(of: "store", in: folder.path)
        try mark.recordLoss()
        let before = mark.reading
        try mark.recordLoss()
        try mark.change(to: .complete, from: before)
        #expect(mark.reading.state == .lost)
        try mark.change(to: .complete, from: mark.reading)
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder.path) == ["store.complete"])
    }

    @Test("only a complete peer ends a loss, and a new disk shares the state of its cluster")
    func peers() {
        #expect(State.lost.next(afterFetching: [], isInMajority: true) == .lost)
        #expect(State.lost.next(afterFetching: [.lost, .fresh], isInMajority: true) == .lost)
        #expect(State.lost.next(afterFetching: [.lost, .complete], isInMajority: true) == .complete)
        #expect(State.fresh.next(afterFetching: [.fresh], isInMajority: true) == .complete)
        #expect(State.fresh.next(afterFetching: [.fresh], isInMajority: false) == .fresh)
        #expect(State.fresh.next(afterFetching: [.fresh, .lost], isInMajority: true) == .lost)
        #expect(State.fresh.next(afterFetching: [.complete, .lost], isInMajority: true) == .complete)
    }
}
