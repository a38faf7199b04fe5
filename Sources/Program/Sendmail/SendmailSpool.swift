internal import CLinux
internal import CommandSupport
internal import EventLoop
internal import Glibc
internal import Platform
internal import Primitives

/// Stores messages that no server has accepted. Any user may add a message; only that user and root can read it.
struct SendmailSpool {
    /// A spool file, locked until the caller closes its descriptor.
    struct Entry {
        let name: String
        let descriptor: Int32
        let submission: SendmailSubmission
        let envelopeLength: Int

        var arrival: WallTime {
            let written = Int64(name.prefix { $0 != "-" }).map { WallTime(milliseconds: $0) }
            return min(written ?? Clock.wall(), Clock.wall())
        }
    }

    /// Marks held messages, so that a queue run skips them without reading them.
    static let heldSuffix = ".held"

    var directory: String

    /// Writes a file atomically and durably, and returns its name.
    func add(_ letter: SendmailSubmission) throws(CommandFailure) -> String {
        let suffix = letter.holdReason == nil ? "" : Self.heldSuffix
        let name = "\(Clock.wall().milliseconds)-\(String(randomBits(), radix: 16))\(suffix)"
        let file = try letter.envelopeLine() + [0x0a] + letter.content
        let (path, temporary) = ("\(directory)/\(name)", "\(directory)/.\(name)")
        guard FileContent.create(file, at: temporary), rename(temporary, path) == 0 else {
            let failure = errnoFailure(path)
            unlink(temporary)
            throw failure
        }
        let folder = Glibc.open(directory, O_RDONLY | O_CLOEXEC)
        defer { close(folder) }
        guard folder >= 0, fsync(folder) == 0 else { throw errnoFailure(directory) }
        return name
    }

    /// Overwrites the recipients in place. That is not atomic, but needs no free space.
    func reduceRecipients(_ entry: Entry, to recipients: [String]) throws(CommandFailure) {
        var letter = entry.submission
        letter.recipients = recipients
        var line = try letter.envelopeLine()
        guard line.count <= entry.envelopeLength, recipients != entry.submission.recipients else { return }
        line += repeatElement(0x20, count: entry.envelopeLength - line.count)
        guard pwrite(entry.descriptor, line, line.count, 0) == line.count, fsync(entry.descriptor) == 0 else {
            throw errnoFailure("\(directory)/\(entry.name)")
        }
    }

    private func errnoFailure(_ path: String) -> CommandFailure {
        CommandFailure("\(path): \(String(cString: strerror(errno)))", exitStatus: EX_TEMPFAIL)
    }

    /// The names of the spooled messages, oldest first.
    var messageFileNames: [String] {
        get throws(FileError) { try directoryEntries(directory).filter { !$0.hasPrefix(".") }.sorted() }
    }

    /// Opens and locks a message; nil if it is gone or another process has the lock. Refuses links, which any user can create.
    func openAndLock(_ name: String) -> Entry? {
        let descriptor = Glibc.open("\(directory)/\(name)", O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
        guard descriptor >= 0 else { return nil }
        var status = stat()
        if flock(descriptor, LOCK_EX | LOCK_NB) == 0, fstat(descriptor, &status) == 0, status.st_nlink == 1,
            status.st_mode & S_IFMT == S_IFREG, status.st_size <= SendmailInput.maximumMessageSize + 65536,
            let bytes = FileContent.read(descriptor),
            let letter = SendmailSubmission(file: bytes)
        {
            return Entry(
                name: name, descriptor: descriptor, submission: letter,
                envelopeLength: bytes.count - letter.content.count - 1)
        }
        close(descriptor)
        return nil
    }

    func remove(_ name: String) throws(CommandFailure) {
        guard unlink("\(directory)/\(name)") == 0 else { throw errnoFailure("\(directory)/\(name)") }
    }
}
