internal import Glibc
internal import PostfixImport
internal import Primitives
internal import SMTP

/// A Postfix configuration directory on this machine, read through Postfix's own programs.
struct PostfixDirectory: PostfixInstallation {
    private static let standardPath = "/etc/postfix"

    let path: String

    init(_ given: String) throws(CommandFailure) {
        guard access(given + "/main.cf", R_OK) == 0, let resolved = realpath(given, nil) else {
            throw CommandFailure(
                "\(given)/main.cf: \(String(cString: strerror(errno))); --from-postfix needs Postfix's configuration "
                    + "directory, usually \(Self.standardPath)")
        }
        defer { free(resolved) }
        path = String(cString: resolved)
    }

    /// Whether this is an installed configuration and not a copy. Additional Postfix instances are in
    /// /etc/postfix-NAME.
    var belongsToThisMachine: Bool { path == Self.standardPath || path.hasPrefix(bytes: Self.standardPath + "-") }

    var hasIPv6: Bool { FileContent.read("/proc/net/if_inet6")?.isEmpty == false }

    /// Maps a path under /etc/postfix into a copied directory. A copy still refers to /etc/postfix, where this
    /// machine's files would be the wrong ones.
    func locate(_ file: String) -> String {
        guard !belongsToThisMachine, let name = file.removing(prefix: Self.standardPath + "/") else { return file }
        return "\(path)/\(name)"
    }

    func read(_ file: String) throws(ImportFailure) -> [UInt8] {
        guard let bytes = FileContent.read(locate(file)) else {
            throw ImportFailure("\(locate(file)): \(String(cString: strerror(errno)))")
        }
        return bytes
    }

    func aliases(in file: String, domain: String) throws(ImportFailure) -> (
        targets: [String: [String]], problems: [String]
    ) {
        let aliases = SendmailAliases(String(decoding: try read(file), as: UTF8.self), domain: domain)
        var (targets, problems) = ([String: [String]](), aliases.warnings)
        for name in aliases.names {
            let expansion = aliases.expand(name) { included throws(SendmailAliases.ReadError) in
                do throws(ImportFailure) {
                    return String(decoding: try read(included), as: UTF8.self)
                } catch {
                    throw .init(error.text)
                }
            }
            problems += (expansion.warnings + [expansion.failure].compactMap(\.self)).map { "alias \(name): \($0)" }
            if !expansion.addresses.isEmpty {
                targets[name] = expansion.addresses
            } else if expansion.failure == nil {
                problems.append("alias \(name): not converted: Baton does not discard mail")
            }
        }
        return (targets, problems)
    }

    func run(_ program: String, _ arguments: [String]) throws(ImportFailure) -> (output: String, warnings: String) {
        // Only root has the sbin directories in its PATH.
        let directories = (Output.environment("PATH") ?? "").split(bytes: ":") + ["/usr/sbin", "/usr/local/sbin"]
        let candidates: [String] = directories.map { "\($0)/\(program)" }
        guard let executable = candidates.first(where: { access($0, X_OK) == 0 }) else {
            throw ImportFailure("\(program) is not installed; run setup on the Postfix host, or install Postfix here")
        }
        // Capture the output in files: with pipes, a full one would block the program while the other is being read.
        guard let output = tmpfile(), let errors = tmpfile() else {
            throw ImportFailure("cannot create a temporary file: \(String(cString: strerror(errno)))")
        }
        defer { for file in [output, errors] { fclose(file) } }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, fileno(output), STDOUT_FILENO)
        posix_spawn_file_actions_adddup2(&actions, fileno(errors), STDERR_FILENO)
        let words = ([program, "-c", path] + arguments).map { (word: String) in strdup(word) }
        defer { for word in words { free(word) } }
        var (process, status) = (pid_t(), Int32())
        let failure = posix_spawn(&process, executable, &actions, nil, words + [nil], [nil])
        guard failure == 0 else { throw ImportFailure("\(executable): \(String(cString: strerror(failure)))") }
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        let texts = [output, errors].map { file in
            lseek(fileno(file), 0, SEEK_SET)
            return String(decoding: FileContent.read(fileno(file)) ?? [], as: UTF8.self)
        }
        guard status == 0 else {
            throw ImportFailure(texts[1].split(bytes: "\n").last ?? "\(program) failed with status \(status)")
        }
        return (texts[0], texts[1])
    }
}
