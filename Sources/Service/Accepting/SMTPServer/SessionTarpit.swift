internal import EventLoop
internal import Primitives
internal import SMTP

/// Defences against clients that talk before the greeting, or that make many errors.
extension SMTPSession {
    /// The delay before the greeting: long enough to catch a client that sends at once, and too short for others to notice.
    private static let greetingDelay = Duration.milliseconds(100)

    /// Rejects an untrusted client that talks before the greeting. Real mail software waits for it (RFC 5321 §4.3.1).
    /// Clients that may relay are greeted at once.
    func rejectEarlyTalker() async throws {
        guard identity.trust == .untrusted, server.settings.earlyTalkers == .refuse else { return }
        if connection.input.isEmpty {
            do throws(ConnectionError) {
                guard try await connection.readMore(deadline: Clock.instant() + SMTPSession.greetingDelay)
                else { throw .closed }
            } catch {
                guard error == .timedOut else { throw error }
                return
            }
        }
        server.countError(of: identity)
        refuse(.talksBeforeGreeting, at: "connect")
        throw SessionEnded.closed
    }

    /// Counts an untrusted client's error and delays the reply, longer with each error.
    func tarpit() async {
        guard isUntrusted else { return }
        server.countError(of: identity)
        let delay = Tarpit.delay(errors: session.errorCount, longest: server.settings.tarpit)
        guard delay > .zero, connection.isOpen, server.drainStage != .closed else { return }
        let timer = connection.loop.scheduleTimer(at: Clock.instant() + delay) { [weak self] in self?.endTarpitDelay() }
        await withUnsafeContinuation { tarpitContinuation = $0 }
        connection.loop.cancel(timer)
    }

    func endTarpitDelay() {
        let continuation = tarpitContinuation
        tarpitContinuation = nil
        continuation?.resume()
    }
}

extension Reply {
    fileprivate static let talksBeforeGreeting = Reply(
        554, 5, 5, 0, "Command sent before the greeting; closing connection")
}
