internal import Foundation

/// A directory of the test's own, removed when the last reference goes.
package final class TemporaryDirectory: Sendable {
    package let path: String

    package init() throws {
        // Short, because the path of a Unix socket in it is limited.
        let url = FileManager.default.temporaryDirectory.appending(path: "baton-\(UUID().uuidString.prefix(13))")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        path = url.path
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }
}
