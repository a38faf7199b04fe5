internal import Glibc
internal import Primitives

/// Replaces a small file atomically and durably. After a crash the file has its old or its new contents, so an
/// unparsable file is damaged rather than half written.
package func writeFileAtomically(_ name: String, in directory: String, _ bytes: [UInt8]) throws(FileError) {
    let path = directory + "/" + name
    let temporary = path + ".new"
    let file = try OpenFile.openWaitingForDescriptor(temporary, .create)
    try file.truncate(to: 0)
    try file.write(bytes[...], at: 0)
    try file.synchronize()
    guard rename(temporary, path) == 0 else { throw FileError("rename", temporary) }
    try synchronizeDirectory(directory)
}

/// Like `writeFileAtomically`, but keeps the modification time, which determines the file's expiry. Does nothing if the
/// file is gone.
package func rewriteFileKeepingTimestamp(_ name: String, in directory: String, _ bytes: [UInt8]) throws(FileError) {
    let path = directory + "/" + name
    var status = stat()
    guard stat(path, &status) == 0 else {
        guard errno == ENOENT else { throw FileError("stat", path) }
        return
    }
    do throws(FileError) {
        try writeFileAtomically(name, in: directory, bytes)
    } catch {
        unlink(path + ".new")
        throw error
    }
    guard utimensat(AT_FDCWD, path, [status.st_atim, status.st_mtim], 0) == 0 else { throw FileError("touch", path) }
}

/// Removes a file. A missing file is not an error.
package func removeFile(at path: String) throws(FileError) {
    guard unlink(path) == 0 || errno == ENOENT else { throw FileError("remove", path) }
}

/// Reads a whole file; nil if it does not exist.
package func readFile(_ path: String) throws(FileError) -> [UInt8]? {
    do throws(FileError) {
        let file = try OpenFile(path, .read)
        return try file.read(at: 0, count: Int(clamping: file.size))
    } catch {
        guard error.code == ENOENT else { throw error }
        return nil
    }
}

/// Creates a directory and any missing parents, unless it already exists.
package func makeDirectory(_ path: String) throws(FileError) {
    if mkdir(path, 0o700) == 0 {
        return try synchronizeDirectory(parent(of: path))
    }
    if errno == EEXIST { return }
    guard errno == ENOENT, path.contains(bytes: "/") else { throw FileError("make directory", path) }
    try makeDirectory(parent(of: path))
    guard mkdir(path, 0o700) == 0 || errno == EEXIST else { throw FileError("make directory", path) }
    try synchronizeDirectory(parent(of: path))
}

private func parent(of path: String) -> String {
    guard let slash = path.unicodeScalars.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path.unicodeScalars[..<slash])
}

/// Makes the creations, renames and removals in a directory durable.
package func synchronizeDirectory(_ path: String) throws(FileError) {
    try OpenFile.openWaitingForDescriptor(path, .directory).synchronize()
}

package func directoryEntries(_ path: String) throws(FileError) -> [String] {
    guard let stream = opendir(path) else { throw FileError("read directory", path) }
    defer { closedir(stream) }
    var names: [String] = []
    while true {
        errno = 0
        guard let entry = readdir(stream) else { break }
        let name = withUnsafePointer(to: &entry.pointee.d_name) {
            $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
        }
        if name != ".", name != ".." { names.append(name) }
    }
    // Only `errno` distinguishes the end of the directory from a read error (readdir(3)).
    guard errno == 0 else { throw FileError("read directory", path) }
    return names
}
