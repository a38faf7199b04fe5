package import HTTP
internal import Relay
internal import Store
internal import Synchronization

/// The idempotent form of a change: `--ensure`, or a POST below `/api/v1/ensure/`.
///
/// A service skips writes that would change nothing. Every write is audited, and auditing sets the response's `changed` flag.
///
/// In a dry run, a handler calls `endIfDryRun` before its first write. One that has a preview of its own returns that instead, and
/// calls `markChangedIfDryRun`.
package final class EnsureMode: Sendable {
    package static let pathPrefix = Endpoints.prefix + "ensure/"
    /// Part of the path, so that a node which does not know it rejects the request.
    package static let dryRunPathPrefix = pathPrefix + "dry-run/"
    @TaskLocal static var current: EnsureMode?

    package static var isRequested: Bool { current != nil }
    package static var isDryRunRequested: Bool { current?.isDryRun == true }

    /// Ends a dry run at the point where it would write.
    package static func endIfDryRun() throws(ServiceError) {
        guard let current, current.isDryRun else { return }
        current.markChanged()
        throw ServiceError("the dry run has ended", .conflict)
    }

    package static func markChangedIfDryRun() { if isDryRunRequested { current?.markChanged() } }

    package let isDryRun: Bool
    private let changed = Atomic(false)

    package init(isDryRun: Bool) { self.isDryRun = isDryRun }

    package var pathPrefix: String { isDryRun ? Self.dryRunPathPrefix : Self.pathPrefix }

    package var hasChanged: Bool { changed.load(ordering: .relaxed) }
    package func markChanged() { changed.store(true, ordering: .relaxed) }

    /// Wraps the JSON result of a request or a command in `{"changed":…,"result":…}`.
    package func wrap(_ result: [UInt8]) -> [UInt8] {
        Self.jsonPrefix(changed: hasChanged) + result.dropLast(result.last == 0x0a ? 1 : 0) + Array("}\n".utf8)
    }

    /// Extracts the result from the output of `wrap`, and records its `changed` flag. Nil if the body has no result.
    package func unwrap(_ body: [UInt8]) -> [UInt8]? {
        guard let changed = [true, false].first(where: { body.starts(with: Self.jsonPrefix(changed: $0)) }) else {
            return nil
        }
        if changed { markChanged() }
        return Array(body.dropFirst(Self.jsonPrefix(changed: changed).count).dropLast(2))
    }

    private static func jsonPrefix(changed: Bool) -> [UInt8] { Array(#"{"changed":\#(changed),"result":"#.utf8) }
}

/// The response to an idempotent removal of something that does not exist. It is thrown to end a command early.
package struct AlreadyAbsentAnswer: Codable, Error {
    var changed = false
    package var absent: String
}

/// The response to a dry run that has ended before a write. It is thrown to end a command early.
package struct WouldChangeAnswer: Codable, Error {
    var changed = true
    var dryRun = true

    package init() {}
}

extension NodeServices {
    /// - Parameter isCurrent: Whether this node's records have caught up with a majority.
    package func respondIdempotently(
        isRemoval: Bool, isDryRun: Bool, isCurrent: Bool, _ respond: () async -> HTTPResponse
    ) async -> HTTPResponse {
        let ensure = EnsureMode(isDryRun: isDryRun)
        var response = await EnsureMode.$current.withValue(ensure) { await respond() }
        if isDryRun, ensure.hasChanged, response.status != 200 { return .json(WouldChangeAnswer()) }
        let absence: ErrorAnswer? = isRemoval && response.status == 404 ? response.decode() : nil
        guard response.status == 200 || absence != nil else { return response }
        if !ensure.hasChanged {
            // Confirm with a majority: the local copy may be stale, or hold an earlier request's unconfirmed change.
            guard isCurrent, await catchUpStore(), await stores.main.waitForMajority(within: .seconds(10))
            else {
                return .error(
                    503, "no majority of the nodes confirms the present state; try again, or see baton status")
            }
        }
        response.body = ensure.wrap(response.body)
        return absence.map { .json(AlreadyAbsentAnswer(absent: $0.error)) } ?? response
    }
}
