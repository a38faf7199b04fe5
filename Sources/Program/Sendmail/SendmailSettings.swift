internal import CLinux
internal import CommandSupport
internal import Configuration
internal import EventLoop
internal import Glibc
internal import Primitives
internal import SMTP

/// What follows from the settings file, the aliases and the host's name.
struct SendmailSettings {
    private var file = SendmailSettingsFile("")
    /// The domain that is appended to addresses without one.
    private(set) var defaultDomain = ""
    private(set) var aliases = SendmailAliases()
    /// The first error in the files. The other settings still apply.
    private(set) var error: String?

    init(path: String) {
        file = SendmailSettingsFile(readTextIfPresent(path))
        error = error ?? file.firstError.map { "\(path), \($0)" }
        var localDomain = file.domain
        if file.origin == nil, localDomain == nil {
            let name = String(decoding: FileContent.read("/etc/mailname") ?? [], as: UTF8.self)
            localDomain = name.split(whereSeparator: \.isWhitespace).first.map(String.init) ?? ownHostName()
        }
        defaultDomain = file.origin ?? localDomain ?? ""
        let text = aliasesFile.map { readTextIfPresent($0) } ?? ""
        aliases = SendmailAliases(text, domain: localDomain ?? "", origin: file.origin, isHostName: isOwnHostName)
    }

    /// The servers to submit to, in the order in which they are tried.
    var servers: [HostPort] { file.servers.isEmpty ? [SendmailSettingsFile.defaultServer] : file.servers }
    var spoolDirectory: String { file.spool ?? SendmailSettingsFile.defaultSpool }
    var aliasesFile: String? { file.aliasesFile }

    /// Our name in EHLO and `Message-ID`, which must be ASCII.
    var hostname: String { defaultDomain.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } ? defaultDomain : "localhost" }

    func qualified(_ address: String) -> String {
        address.isEmpty || address.utf8.contains(UInt8(ascii: "@")) ? address : "\(address)@\(defaultDomain)"
    }

    func expandAliases(_ address: String) -> SendmailAliases.Expansion {
        aliases.expand(address) { path throws(SendmailAliases.ReadError) in
            do throws(CommandFailure) { return try Self.readText(path) } catch { throw .init(error.text) }
        }
    }

    /// Where a sender's bounces go. The address of an account such as root, which `origin` has completed, is rarely a mailbox.
    func bounceAddress(of sender: String) -> String {
        guard let (name, domain) = sender.split(atLast: "@"), domain == file.origin, aliases.hasAlias(name),
            getpwnam(name) != nil
        else { return sender }
        return name
    }

    /// A missing file counts as empty.
    private mutating func readTextIfPresent(_ path: String) -> String {
        guard access(path, F_OK) == 0 || errno != ENOENT else { return "" }
        do {
            return try Self.readText(path)
        } catch {
            self.error = self.error ?? error.text
            return ""
        }
    }

    private static func readText(_ path: String) throws(CommandFailure) -> String {
        let bytes = try FileContent.readOrThrow(path)
        guard !bytes.contains(0) else { throw CommandFailure("\(path): UTF-16 or binary data; save it as UTF-8") }
        return String(decoding: bytes.trimmingPrefix([0xef, 0xbb, 0xbf]), as: UTF8.self)
    }
}
