@testable import Commands
@testable import baton

extension Baton {
    /// Runs a command line as the program does.
    static func run(_ words: [String]) async -> Int32 { await run(words, serve: serve) }
}
