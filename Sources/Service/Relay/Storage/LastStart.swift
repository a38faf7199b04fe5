internal import Cluster
internal import EventLoop
internal import Glibc
internal import Platform
internal import Primitives

/// The file `incarnation`. Its first line identifies the last process that used a data directory.
///
/// The second line repeats that number with `mayAutoFinalizeVersion`. Earlier releases read only the first line, and
/// drop the second.
struct LastStart {
    private static let fileName = "incarnation"

    /// 0 for a new directory.
    let incarnation: UInt64
    /// False if the last release before this one to run here may have been 0.1 or 0.2, to which the operator can still return.
    let mayAutoFinalizeVersion: Bool
    private let directory: String
    private let fileExists: Bool

    init(in directory: String) throws(FileError) {
        let lines = String(decoding: try readFile("\(directory)/\(Self.fileName)") ?? [], as: UTF8.self).split(
            bytes: "\n")
        self.directory = directory
        fileExists = !lines.isEmpty
        // Read as signed, so that a damaged number cannot overflow in `storeNextIncarnation`.
        incarnation = UInt64(clamping: lines.first.flatMap { Int64($0) } ?? 0)
        if let flag = lines.dropFirst().first?.removing(prefix: "\(incarnation) ") {
            mayAutoFinalizeVersion = flag == "1"
        } else if Self.modificationTime("node.json", in: directory) == nil {
            mayAutoFinalizeVersion = true
        } else {
            mayAutoFinalizeVersion = try Self.wasRelease030(incarnation, in: directory)
        }
    }

    /// Releases did not record their number. But only 0.3.0 stores its progress in a cluster, and touches `crashes` as it starts.
    private static func wasRelease030(_ incarnation: UInt64, in directory: String) throws(FileError) -> Bool {
        if let progress = try DataDirectory.loadProgress(in: directory), let run = progress.lastMarksOfRuns.last {
            if run.incarnation == incarnation { return true }
            // Without peers, the file is from a later release, and 0.3.0 would have left it alone.
            if !progress.lastMarksByPeer.isEmpty { return false }
        }
        guard let touched = modificationTime("crashes", in: directory),
            let started = modificationTime(fileName, in: directory)
        else {
            return false
        }
        return touched >= started
    }

    private static func modificationTime(_ name: String, in directory: String) -> Duration? {
        var status = stat()
        return stat("\(directory)/\(name)", &status) == 0 ? Duration(status.st_mtim) : nil
    }

    /// Records the start of this process, and returns its incarnation.
    func storeNextIncarnation() throws(FileError) -> UInt64 {
        let next = max(incarnation + 1, UInt64(max(0, Clock.wall().milliseconds)))
        let bytes = Array("\(next)\n\(next) \(mayAutoFinalizeVersion ? 1 : 0)\n".utf8)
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
