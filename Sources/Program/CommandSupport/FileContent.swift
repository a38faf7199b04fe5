internal import Glibc

/// Reads and writes whole files; reading `-` reads standard input. A failure returns nil or false, with `errno` set.
package enum FileContent {
    package static func read(_ name: String) -> [UInt8]? {
        if name == "-" { return read(STDIN_FILENO) }
        let descriptor = open(name, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        return read(descriptor)
    }

    /// Like `read`, but throws a failure that names the file.
    package static func readOrThrow(_ name: String) throws(CommandFailure) -> [UInt8] {
        guard let bytes = read(name) else { throw CommandFailure("\(name): \(String(cString: strerror(errno)))") }
        return bytes
    }

    /// Reads from the current position to the end.
    package static func read(_ descriptor: Int32) -> [UInt8]? {
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(descriptor, &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { return nil }
            if count == 0 { return bytes }
            bytes.append(contentsOf: buffer[..<count])
        }
    }

    package static func write(_ bytes: [UInt8], to name: String) -> Bool {
        let descriptor = open(name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return write(bytes, to: descriptor)
    }

    /// Creates a file that must not exist yet, and syncs its content to disk.
    package static func create(_ bytes: [UInt8], at name: String) -> Bool {
        let descriptor = open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return write(bytes, to: descriptor) && fsync(descriptor) == 0
    }

    package static func write(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
        var done = 0
        while done < bytes.count {
            let count = bytes[done...].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return false }
            done += count
        }
        return true
    }

    /// Restores CRLF line ends, which editors and file transfers may have changed to LF.
    package static func withCRLF(_ content: [UInt8]) -> [UInt8] {
        guard !content.contains(0x0d) else { return content }
        var result: [UInt8] = []
        result.reserveCapacity(content.count + content.count / 32)
        for byte in content {
            if byte == 0x0a { result.append(0x0d) }
            result.append(byte)
        }
        return result
    }
}
