internal import Crashes
internal import DataDirectory
internal import EventLoop
internal import Logging
internal import Node
internal import Platform
internal import Primitives

/// Crash records: installing the handler, and passing the records of earlier processes to the cluster.
extension NodeRunner {
    /// Logs earlier crashes and installs the crash handler. If the crash file is unusable, records go only to standard error.
    static func installCrashHandler(in directory: DataDirectory, version: String, _ log: LogWriter) -> CrashFile? {
        var file: CrashFile?
        do { file = directory.writeTestFailure == nil ? try CrashFile(in: directory) : nil } catch {
            log.log("recovery", .warning, [.init("reason", "a crash cannot be recorded: \(error)")])
        }
        Activity.installCrashHandler(in: file?.descriptor ?? -1, version: version)
        for crash in file?.crashes ?? [] {
            log.log(
                "crashed", .error,
                [
                    .init("id", crash.id.description), .init("kind", crash.item?.kind.rawValue ?? "none"),
                    .init("stage", crash.item?.stage ?? ""), .init("client", crash.item?.client ?? ""),
                    .init("at", crash.time.rfc3339), .init("signal", crash.signalName),
                    .init("version", crash.version), .init("thread", crash.thread),
                    .init("stack", crash.stack.joined(separator: ",")),
                ])
        }
        return file
    }
}

extension NodeHost {
    /// Empties the crash file once a majority of the nodes has its records.
    func clearOnceReplicated(_ file: CrashFile) {
        guard !file.crashes.isEmpty, !withNode({ $0.hasUnrecordedCrashes }) else { return }
        loop.spawnLocal {
            // A majority that confirms this empty write also has this node's earlier writes, including the crash records.
            var outcome = RecordOutcome.unanswered
            while outcome == .unanswered, !self.isStopped {
                outcome = await self.writeRecord(within: .seconds(10)) { .writeRecords($0, []) }
            }
            guard outcome == .done else { return }
            self.readerThread.enqueue { [log = self.log] in
                do { try file.clear() } catch { log.log("recovery", .warning, [.init("reason", "\(error)")]) }
            }
        }
    }
}
