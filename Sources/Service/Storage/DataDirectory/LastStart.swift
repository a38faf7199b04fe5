internal import EventLoop
internal import Platform
internal import Primitives

/// The file `incarnation`. Its first line identifies the last process that used a data directory.
struct LastStart {
    private static let fileName = "incarnation"

    /// 0 for a new directory.
    let incarnation: UInt64
    private let directory: String
    private let fileExists: Bool

    init(in directory: String) throws(FileError) {
        let lines = String(decoding: try readFile("\(directory)/\(Self.fileName)") ?? [], as: UTF8.self).split(
            bytes: "\n")
        self.directory = directory
        fileExists = !lines.isEmpty
        // Read as signed, so that a damaged number cannot overflow in `storeNextIncarnation`.
        incarnation = UInt64(clamping: lines.first.flatMap { Int64($0) } ?? 0)
    }

    /// Records the start of this process, and returns its incarnation.
    func storeNextIncarnation() throws(FileError) -> UInt64 {
        let next = max(incarnation + 1, UInt64(max(0, Clock.wall().milliseconds)))
        let bytes = Array("\(next)\n".utf8)
        do {
            try writeFileAtomically(Self.fileName, in: directory, bytes)
        } catch {
            guard error.isDiskFull else { throw error }
            // A full disk must not keep a node from draining, so overwrite the file in place, which needs no space.
            if fileExists {
                let file = try OpenFile("\(directory)/\(Self.fileName)", .readWrite)
                try file.write(bytes[...], at: 0)
                try file.synchronize()
            }
        }
        return next
    }
}
