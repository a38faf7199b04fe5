internal import Configuration
internal import Glibc
internal import Primitives

/// Decides when to check that the saved configuration would start. A check reads every named file, which may take
/// seconds, so between checks only the files' metadata is read.
struct SavedFileWatch {
    /// Someone may still be editing.
    private static let gracePeriod = Duration.minutes(1)

    private let path: String
    private var namedFiles: [String]
    private var fingerprint: (main: [Int], named: [[Int]])
    private var due: Instant?
    private var hasFault = false

    init(path: String, _ saved: ConfigurationSnapshot) {
        self.path = path
        namedFiles = Self.namedFiles(in: saved, beside: path)
        fingerprint = (Self.metadata(of: path), namedFiles.map(Self.metadata))
    }

    mutating func isCheckDue(at now: Instant) -> Bool {
        let former = fingerprint
        fingerprint = (Self.metadata(of: path), namedFiles.map(Self.metadata))
        if fingerprint != former {
            if hasFault { return true }
            // A script may renew a token more often than the grace period, so only the main file postpones a check.
            if fingerprint.main != former.main || due == nil { due = now + Self.gracePeriod }
        }
        return due.map { now >= $0 } ?? false
    }

    /// - Parameter isInEffect: Otherwise the check is repeated, because a port may be taken or freed meanwhile.
    mutating func recordCheck(of saved: ConfigurationSnapshot, hasFault: Bool, isInEffect: Bool, at now: Instant) {
        self = Self(path: path, saved)
        self.hasFault = hasFault
        due = isInEffect && !hasFault ? nil : now + Self.gracePeriod
    }

    private static func namedFiles(in saved: ConfigurationSnapshot, beside path: String) -> [String] {
        guard let file = try? ConfigurationEditor(Array(saved.text)) else { return [] }
        return (file.text.referencedFiles.map(\.path) + file.strings("cluster.secretFiles")).map {
            $0.hasPrefix(bytes: "/") ? $0 : "\(parentDirectory(of: path))/\($0)"
        }
    }

    /// Changes with the content, the owner and the permissions. Empty if the file is missing.
    private static func metadata(of path: String) -> [Int] {
        var status = stat()
        guard stat(path, &status) == 0 else { return [] }
        return [Int(truncatingIfNeeded: status.st_ino), status.st_ctim.tv_sec, status.st_ctim.tv_nsec]
    }
}
