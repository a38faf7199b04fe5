internal import Glibc
internal import Primitives

/// Reads a secret from the first line of standard input. On a terminal it prompts, and hides what is typed.
///
/// - Parameter isRepeated: On a terminal, prompts twice to catch typing errors.
func readSecret(_ name: String, interceptRepeat: Bool = false) throws(CommandFailure) -> String {
    func line() throws(CommandFailure) -> String {
        let line = readLine() ?? ""
        // Windows tools may save the secret as UTF-16, which contains NUL bytes, or with a byte order mark.
        guard !line.utf8.contains(0) else { throw CommandFailure("the \(name) contains a NUL byte; save it as UTF-8") }
        let secret = line.removing(prefix: "\u{feff}") ?? line
        guard !secret.isEmpty else {
            throw CommandFailure("no \(name) was given; type it, or pipe it to standard input")
        }
        return secret
    }
    guard isatty(STDIN_FILENO) == 1 else { return try line() }
    var terminal = termios()
    tcgetattr(STDIN_FILENO, &terminal)
    var silent = terminal
    silent.c_lflag &= ~tcflag_t(ECHO)
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent)
    defer { tcsetattr(STDIN_FILENO, TCSAFLUSH, &terminal) }
    Output.writeError("Enter the \(name): ")
    let secret = try line()
    guard interceptRepeat else { return secret }
    Output.writeError("Repeat the \(name): ")
    guard try line() == secret else { throw CommandFailure("the \(name)s do not match") }
    return secret
}
