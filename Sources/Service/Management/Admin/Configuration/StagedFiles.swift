internal import Configuration
internal import Glibc
internal import Platform

/// Replaces several files. All new versions go to temporary files first, so a full or read-only disk changes none.
struct StagedFiles {
    /// Part of the temporary files' names, so that nodes that share a directory do not collide.
    let nodeName: String
    private(set) var files: [(path: String, target: String, draft: String)] = []

    mutating func add(_ bytes: [UInt8], for path: String, followsLink: Bool) throws(FileError) {
        // Replace what a symbolic link points to, and keep the link.
        let target = followsLink ? FileAccess.resolved(path.contains("/") ? path : "./" + path) : path
        try makeDirectory(parentDirectory(of: target))
        try write(bytes, for: path, target: target, draft: "\(target).\(nodeName).staged")
    }

    /// Adds a draft in another directory. It can be read, but must not be committed.
    mutating func addForCheck(_ bytes: [UInt8], for path: String, in directory: String) throws(FileError) {
        try write(bytes, for: path, target: "", draft: "\(directory)/draft-\(files.count).staged")
    }

    /// Names the files instead of their drafts.
    func replacingDraftPaths(in text: String) -> String {
        files.reduce(text) { $0.replacing(bytes: $1.draft, with: $1.path) }
    }

    private mutating func write(_ bytes: [UInt8], for path: String, target: String, draft: String) throws(FileError) {
        try removeFile(at: draft)
        let file = try OpenFile(draft, .createNew)
        files.append((path, target, draft))
        var old = stat()
        if stat(target, &old) == 0 {
            // Only root can preserve the owner. If the group cannot be preserved, clear the group permission bits.
            let keepsGroup = fchown(file.descriptor, geteuid() == 0 ? old.st_uid : geteuid(), old.st_gid) == 0
            fchmod(file.descriptor, old.st_mode & (keepsGroup ? 0o666 : 0o606) | 0o400)
        }
        try file.write(bytes[...], at: 0)
        try file.synchronize()
    }

    /// Replaces the files in the order in which they were added.
    func commit() throws(FileError) {
        var replaced: Set<String> = []
        for file in files where replaced.insert(file.target).inserted {
            guard rename(file.draft, file.target) == 0 else { throw FileError("replace", file.target) }
            try synchronizeDirectory(parentDirectory(of: file.target))
        }
    }

    func discard() { for file in files { unlink(file.draft) } }
}
