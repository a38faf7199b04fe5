internal import EventLoop
package import Primitives
internal import SMTP
internal import Submission

/// The stages in which a draining node ends its SMTP sessions. Each stage includes the earlier ones.
///
/// SMTP has no way to ask a client to reconnect, and most applications lose the message whose MAIL gets a 421. So a session
/// is left alone for as long as possible, and is then ended at the point where its client is most likely to recover.
package enum DrainStage: Comparable, Sendable {
    case serving
    /// The node reports that it is not ready, and changes nothing else.
    case reportingNotReady
    /// The load balancers have noticed the drain, so idle sessions are closed.
    case noticedByBalancers
    /// A session ends when its client checks the connection with NOOP or RSET.
    case endingAtNoopOrReset
    /// A session ends right after its next message, when a client that pauses between messages is least likely to be sending.
    case endingAfterMessages
    /// The listeners are closed, and no new transaction may begin.
    case closed
}

package struct BusySession: Sendable {
    package let listener: String
    package let client: String
    package let user: String
    package let messageCount: Int
}

extension SMTPServer {
    /// Advances the drain to this stage, and closes the idle sessions that the stage allows to be closed.
    package func drain(to stage: DrainStage = .closed) {
        drainStage = stage
        guard drainStage >= .noticedByBalancers else { return }
        if drainStage == .closed {
            pipeline.isDraining = true
            stopListening()
        }
        let now = Clock.instant()
        for session in sessions.values { session.endIfIdle(at: now) }
    }

    /// Sends 421 even to clients that are in the middle of a message. Call it when the drain has timed out.
    package func interruptSessions() {
        for session in sessions.values { session.interrupt() }
    }

    package func hasSession(openedBy time: Instant) -> Bool {
        isReadingProxyHeaders || sessions.values.contains { $0.openedAt <= time }
    }

    /// The oldest `limit` sessions that were opened by `time`, and their total number. Load balancers' health checks are left out.
    package func busySessions(openedBy time: Instant, limit: Int) -> (first: [BusySession], count: Int) {
        let all = sessions.values.filter { $0.openedAt <= time && $0.identity.trust != .balancer }
        let first = all.sorted { $0.openedAt < $1.openedAt }.prefix(limit).map {
            BusySession(
                listener: $0.listener.address.description, client: $0.client.host, user: $0.user,
                messageCount: $0.session.acceptedMessageCount)
        }
        return (first, all.count)
    }
}

extension SMTPSession {
    fileprivate func endIfIdle(at now: Instant) {
        let isClosed = server.drainStage == .closed
        if isClosed { endTarpitDelay() }
        guard isWaitingForCommand, session.isIdle, let since = reader.timeoutTracker.waitStartedAt else { return }
        if isClosed || reader.pauses.isIdle(since: since, at: now) { interrupt() }
    }

    /// Closes the session with 421, unless its message is being committed, in which case the client must get the result.
    fileprivate func interrupt() {
        guard isWaitingForCommand || reader.message != nil else { return }
        write(.shuttingDown)
        connection.close()
    }

    /// If the command only checks the connection (NOOP, RSET), ends the session so that the client reconnects, and returns true.
    func closeIfNoopOrReset(_ line: Range<Int>, next: Int) -> Bool {
        // Closing with unread input would reset the connection, which can discard earlier replies.
        guard session.isIdle, line.count == 4, next == connection.input.count else { return false }
        let verb = connection.input.withUnreadBytes { $0[line].map { $0 & 0xdf } }
        if verb.elementsEqual("NOOP".utf8) {
            // Symfony Mailer and connection pools check a connection with NOOP before they use it.
            write(.shuttingDown)
        } else if verb.elementsEqual("RSET".utf8), followsAcceptedMessage {
            // Close without the 421 of RFC 5321 §3.8: PHPMailer ignores the reply to this RSET, and reconnects only after end of
            // stream. An RSET after a rejection does not end the session, because Django sends such an RSET and never reconnects.
        } else {
            return false
        }
        connection.close()
        return true
    }
}
