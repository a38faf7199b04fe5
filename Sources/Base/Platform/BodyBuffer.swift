internal import Glibc
package import Primitives

/// Collects bytes of any size: in memory at first, then in an unlinked file, which is mapped at the end. Its calls may
/// block.
// Sendable: used by one thread at a time.
package final class BodyBuffer: @unchecked Sendable {
    private let directory: String?
    private let memoryLimit: Int
    private var bytes: [UInt8] = []
    private var size = 0
    private var file: OpenFile?
    private var failure: FileError?

    /// - Parameters:
    ///   - directory: Where to create the file. Nil keeps everything in memory.
    ///   - memoryLimit: The most that is kept in memory, in bytes.
    package init(in directory: String?, memoryLimit: Int = 256 << 10) {
        (self.directory, self.memoryLimit) = (directory, memoryLimit)
    }

    /// Appends bytes. A write error is stored, and `finish` throws it.
    package func append(_ piece: UnsafeRawBufferPointer) {
        guard failure == nil else { return }
        do throws(FileError) {
            if file == nil, size + piece.count > memoryLimit, let directory { try moveToFile(in: directory) }
            if let file { try file.write(piece, at: UInt64(size)) } else { bytes.append(contentsOf: piece) }
            size += piece.count
        } catch {
            (failure, file, bytes) = (error, nil, [])
        }
    }

    // The pointer does not outlive the closure.
    package func append(_ piece: [UInt8]) { piece.withUnsafeBytes { append($0) } }

    /// Returns the collected bytes. Call this once, after the last piece. The result holds no file descriptor.
    package func finish() throws(FileError) -> RequestBody {
        defer { (file, bytes) = (nil, []) }
        if let failure { throw failure }
        guard let file else { return RequestBody(bytes) }
        guard let start = mmap(nil, size, PROT_READ, MAP_PRIVATE, file.descriptor, 0), start != MAP_FAILED else {
            throw FileError("map", file.path)
        }
        // The mapping stays valid and immutable: `RequestBody` owns it, and nothing can change the unlinked file.
        return RequestBody(
            UnsafeRawBufferPointer(start: start, count: size),
            evictPages: { [size] in madvise(start, size, MADV_DONTNEED) },
            release: { [size] in munmap(start, size) })
    }

    private func moveToFile(in directory: String) throws(FileError) {
        let new = try OpenFile("\(directory)/request-\(UInt64.random(in: 0 ... .max))", .createNew)
        guard unlink(new.path) == 0 else { throw FileError("remove", new.path) }
        if !bytes.isEmpty { try new.write(bytes[...], at: 0) }
        (file, bytes) = (new, [])
    }
}
