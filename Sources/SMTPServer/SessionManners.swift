internal import EventLoop
internal import Primitives
internal import SMTP

/// What a session does about clients that talk before they may, or make one error after another.
extension SMTPSession {
    /// A program that talks at once has talked by then; nobody notices it otherwise.
    private static let silenceBeforeGreeting = Duration.milliseconds(100)

    /// An untrusted client that does not wait for the greeting is no mail program (RFC 5321 §4.3.1). Those who may relay are greeted at
    /// once.
    func awaitSilence() async throws {
        guard identity.standing == .untrusted, server.settings.earlyTalkers == .refuse else { return }
        if connection.input.isEmpty {
            do throws(ConnectionError) {
                guard try await connection.readMore(deadline: Clock.instant() + SMTPSession.silenceBeforeGreeting)
                else { throw .closed }
            } catch {
                guard error == .timedOut else { throw error }
                return
            }
        }
        server.noteError(of: identity)
        refuse(.talksBeforeGreeting, at: "connect")
        throw End.closed
    }

    /// After an error: the reply waits, longer each time. Whoever may relay is spared.
    func errorMade() async {
        guard isUntrusted else { return }
        server.noteError(of: identity)
        let delay = Tarpit.delay(errors: session.errors, longest: server.settings.tarpit)
        guard delay > .zero, connection.isOpen, !server.isDraining else { return }
        let timer = connection.loop.timer(at: Clock.instant() + delay) { [weak self] in self?.endPause() }
        await withUnsafeContinuation { pause = $0 }
        connection.loop.cancel(timer)
    }

    func endPause() {
        let continuation = pause
        pause = nil
        continuation?.resume()
    }
}

extension Reply {
    fileprivate static let talksBeforeGreeting = Reply(
        554, 5, 5, 0, "Command sent before the greeting; closing connection")
}
