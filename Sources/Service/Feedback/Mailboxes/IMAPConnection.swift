internal import Authentication
internal import Configuration
internal import EventLoop
internal import IMAP
internal import Primitives
internal import Routing

/// A connection to an IMAP server with a verified certificate. It runs one command at a time. Confined to its loop.
final class IMAPConnection {
    /// What Gmail and Exchange say, without a response code, when the password is not at fault.
    private static let temporaryRefusals = [
        "too many simultaneous connections", "exceeded command or bandwidth limits", "system error",
        "server unavailable",
    ]

    private static let connectTimeout = Duration.seconds(10)
    /// For a whole command, so that a server cannot prolong it by sending slowly.
    private static let commandTimeout = Duration.seconds(60)

    private let connection: Connection
    private var reader = IMAPResponseReader()
    private var commandCount = 0

    init(to account: Configuration.IMAPAccount, on loop: Loop, _ resolver: Resolver) async throws(IMAPError) {
        do {
            connection = try await Self.connect(to: account, on: loop, resolver)
        } catch {
            throw IMAPError("\(account.address): \(error)")
        }
    }

    private static func connect(to account: Configuration.IMAPAccount, on loop: Loop, _ resolver: Resolver) async throws
        -> Connection
    {
        let context = try TLSClientContext(authorityFile: account.caFile)
        var failure = ConnectionError.refused
        for address in try await resolver.resolve(host: account.address.host, port: account.address.port) {
            var opened: Connection?
            do throws(ConnectionError) {
                let deadline = Clock.instant() + connectTimeout
                let connection = try await Connection.connect(to: address, on: loop, deadline: deadline)
                opened = connection
                try await connection.startTLS(
                    client: context, serverName: account.address.host, verify: TLSVerification(trust: .authorities),
                    deadline: deadline)
                return connection
            } catch {
                // A failed handshake says more than that another address cannot be reached.
                if opened != nil || failure == .refused { failure = error }
                opened?.close()
            }
        }
        throw failure
    }

    func logIn(_ login: UpstreamLogin, secret: String) async throws(IMAPError) {
        guard case .status(_, .ok, _) = try await nextResponse(until: Clock.instant() + Self.commandTimeout) else {
            throw IMAPError("the server sent no IMAP greeting")
        }
        let command: IMAPCommand =
            switch login.secret {
            case .password: .logIn(user: login.user, password: secret)
            case .token, .oauth:
                .authenticateWithXOAuth2(
                    SASLClientExchange(.xoauth2, user: login.user, secret: secret)?.respond(nil) ?? "")
            }
        guard let refusal = try await exchange(command).refusal else { return }
        // These codes do not blame the credentials (RFC 5530 §3).
        let isTemporary =
            ["[UNAVAILABLE]", "[INUSE]", "[LIMIT]", "[SERVERBUG]"].contains {
                refusal.hasPrefix(bytes: $0)
            } || Self.temporaryRefusals.contains(where: refusal.lowercased().contains(bytes:))
        throw IMAPError(
            "the login was \(isTemporary ? "deferred" : "refused"): \(refusal.replacing(bytes: secret, with: "…"))",
            isLoginRefusal: !isTemporary)
    }

    func run(_ command: IMAPCommand) async throws(IMAPError) -> [IMAPResponse] {
        let (responses, refusal) = try await exchange(command)
        if let refusal { throw IMAPError("the server refused a command: \(refusal)") }
        return responses
    }

    /// Returns the untagged responses, and the server's text if the command failed.
    func exchange(_ command: IMAPCommand) async throws(IMAPError) -> (responses: [IMAPResponse], refusal: String?) {
        let deadline = Clock.instant() + Self.commandTimeout
        var (lines, responses) = (command.lines[...], [IMAPResponse]())
        let tag = begin(lines.removeFirst())
        while true {
            switch try await nextResponse(until: deadline) {
            case .status(tag, let status, let text): return (responses, status == .ok ? nil : text)
            case .continuation:
                guard let line = lines.popFirst() else {
                    throw IMAPError("the server expects more than the whole command")
                }
                connection.write(line + [0x0d, 0x0a])
            case let response: responses.append(response)
            }
        }
    }

    func close() {
        _ = begin(IMAPCommand.logOut.lines[0])
        connection.close()
    }

    /// Returns the command's tag.
    private func begin(_ line: [UInt8]) -> String {
        commandCount += 1
        let tag = "b\(commandCount)"
        reader.beginCommand()
        connection.write(Array("\(tag) ".utf8) + line + [0x0d, 0x0a])
        return tag
    }

    private func nextResponse(until deadline: Instant) async throws(IMAPError) -> IMAPResponse {
        while true {
            switch try reader.next() {
            case .status(_, .bye, let text)?: throw IMAPError("the server ended the session: \(text)")
            case let response?: return response
            case nil: try reader.append(await receive(until: deadline))
            }
        }
    }

    private func receive(until deadline: Instant) async throws(IMAPError) -> [UInt8] {
        let isOpen: Bool
        do { isOpen = try await connection.readMore(deadline: deadline) } catch { throw IMAPError(error.description) }
        guard isOpen else { throw IMAPError("the server closed the connection") }
        defer { connection.input.consumeAll() }
        return connection.input.withUnreadBytes { Array($0) }
    }
}
