internal import AdminTypes
internal import EventLoop
internal import Platform
internal import Primitives

/// Checks that the `sendmail` command of this machine gets its mail to a node. It reads only the names of the spooled files.
struct SendmailSpoolExamination {
    /// The package's timer retries every minute.
    private static let stuckMessageAge = Duration.minutes(3)
    private static let defaultPort: UInt16 = 2525

    var settingsFile = "/etc/baton-sendmail.conf"

    /// Nil if the command has no spool here. It blocks.
    func checkSpool(listening ports: [UInt16], at now: WallTime = Clock.wall()) -> (ExaminationAnswer.Result, String)? {
        let spool = setting("spool") ?? "/var/spool/baton"
        let names: [String]
        do {
            names = try directoryEntries(spool).filter { !$0.hasPrefix(".") }
        } catch {
            return setting("spool") == nil ? nil : (.warn, "unknown: \(error)")
        }
        if setting("server") == nil, !ports.contains(Self.defaultPort) {
            return (
                .fail,
                "sendmail submits to port \(Self.defaultPort), where this node does not listen: set server in \(settingsFile)"
            )
        }
        // A name begins with its time in milliseconds. Any user can create one.
        let oldest = (now + (.zero - Self.stuckMessageAge)).milliseconds
        let count = names.count { $0.hasSuffix(".held") || Int64($0.prefix { $0 != "-" }) ?? .max < oldest }
        guard count > 0 else { return (.pass, "no mail is stuck in \(spool)") }
        return (
            .fail,
            "\(count == 1 ? "1 message is" : "\(count) messages are") stuck in \(spool): see sendmail -bp, and retry with sendmail -q"
        )
    }

    /// Without a readable file, the command uses its defaults.
    private func setting(_ key: String) -> String? {
        guard case .success(let bytes) = readFile(settingsFile, limit: SmallFile.limit) else { return nil }
        let text = String(decoding: bytes.trimmingPrefix([0xef, 0xbb, 0xbf]), as: UTF8.self)
        for line in text.split(whereSeparator: \.isNewline).reversed() {
            let words = line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace).map(String.init)
            if words.count == 2, words[0] == key { return words[1] }
        }
        return nil
    }
}
