import Cluster
import Node
import Primitives
import SMTP

// Descriptions of events and effects for the trace, and hashes of effects for the run's fingerprint.

extension NodeEvent {
    var summary: String {
        switch self {
        case .cluster(let event): event.summary
        case .scanned(let journal, let scan, let frames, let isLast):
            "scan \(scan) of \(journal.abbreviation): \(frames.count) frames\(isLast ? ", the last" : "")"
        case .recordsStored(let version): "records stored, version \(version)"
        case .diskVersionStored(let version): "disk marked with version \(version)"
        case .eventsCollected(let journal, let end): "events of \(journal.abbreviation) collected up to \(end)"
        case .compacted(let journal, let end, let failure):
            "\(journal.abbreviation) compacted up to \(end) \(failure ?? "")"
        case .note(let ticket, let note, _): "note \(note.id.abbreviation), ticket \(ticket.number)"
        case .producer(let ticket, .open(let journal, _)):
            "producer opens \(journal.abbreviation) (ticket \(ticket.number))"
        case .producer(let ticket, .append(let journal, let old, let messages, _)):
            "producer adds \(messages.count) to \(journal.abbreviation) after \(old.value) (ticket \(ticket.number))"
        case .compactJournals: "compact journals"
        case .compactOwnedJournals: "compact owned journals"
        case .diskFull: "disk full"
        case .diskSpace(let free, let total): "disk space \(free) of \(total)"
        case .contentRead(let ticket, let bytes):
            "content \(ticket.number & 0xffff): \(bytes.map { "\($0.count) bytes" } ?? "none")"
        case .admissionRequested(let ticket, let need): "ticket \(ticket.number) waits for admission of a \(need)"
        case .submitted(let ticket, let submission):
            "submitted \(submission.id.abbreviation) (ticket \(ticket.number)), \(submission.envelope.recipients.count) recipients, "
                + "\(submission.size) bytes from <\(submission.envelope.reversePath.map { "\($0)" } ?? "")>"
        case .streamed(let stream, let bytes): "stream \(stream.number): \(bytes.count) bytes"
        case .streamAborted(let stream): "stream \(stream.number) aborted"
        case .submitterGone(let id): "the client of \(id.abbreviation) is gone"
        case .connected(let connection, _, let remote, _, _): "connection \(connection.number) ready: \(remote)"
        case .connectionFailed(let connection, let failure): "connection \(connection.number) failed: \(failure)"
        case .hostsFound(_, let domain, let result): "hosts of \(domain): \(result.map(\.hostsByPreference))"
        case .domainFailed(let connection, let failure): "connection \(connection.number) failed: \(failure.reply)"
        case .transactionProgressed(let id): "connection \(id.number) makes progress"
        case .addressFailed(_, let address, _): "the address \(address) has failed"
        case .connectionSilent(let id): "connection \(id.number) is silent"
        case .connectionTokenExpiring(let id): "the login of connection \(id.number) expires"
        case .dotSent(let connection): "connection \(connection.number): dot written"
        case .transactionEnded(let connection, let result):
            "connection \(connection.number): transaction \(result.id) ended: "
                + result.recipients.map { "\($0.summary)" }.joined(separator: ", ")
                + (result.connectionUsable ? "" : "; not usable") + (result.staleConnection ? "; stale" : "")
        case .connectionClosed(let connection): "connection \(connection.number) closed while idle"
        case .suppressions: "response of the store"
        case .feedback(let event):
            "feedback: \(event.message?.abbreviation ?? "a message nobody knows") to \(event.recipient) by \(event.upstream) \(event.kind)"
        case .report(_, let claim):
            "report: \(claim.message.abbreviation) [\(claim.recipient)] by \(claim.event.upstream) \(claim.event.kind)"
        case .eraseKept(let id): "erase \(id.abbreviation)"
        case .command(_, let command): "command \(command.verb) \(command.message.abbreviation)"
        case .writeRecords(let ticket, let writes): "\(writes.count) records (ticket \(ticket.number))"
        case .record(let ticket, let key, let value, _):
            "record \(key) \(value == nil ? "removed" : "set") (ticket \(ticket.number))"
        case .forgetNode(_, let name, _): "forget \(name)"
        case .unreadable(let journal, _, let reason): "\(journal.abbreviation) can't be read: \(reason)"
        case .declareDisksLost(_, let disks): "give up \(disks.map(\.description).joined(separator: ", "))"
        case .finalizeVersion(let ticket, let version, _): "finalize version \(version) (ticket \(ticket.number))"
        case .publishGossip(let key, _): "describe \(key)"
        case .resetTrust: "trust reset"
        case .reconfigured: "reconfigured"
        case .drain: "drain"
        case .sessionsEnded: "sessions ended"
        case .drainTimedOut: "drain timed out"
        case .resume: "resume"
        case .timeAgreed(let isAgreed): isAgreed ? "the time is agreed" : "the time is not agreed"
        case .recordsCopied(let records): "\(records.count) records copied"
        case .stopSourcesUnreadable(let sources): "unreadable: \(sources.map(\.name))"
        case .tick: "tick"
        }
    }
}

extension RecipientResult {
    fileprivate var summary: String {
        switch outcome {
        case .delivered: "delivered"
        case .deferred(let reply): "deferred (\(reply))"
        case .failed(let reply): "failed (\(reply))"
        case .notSent(let why, let reply): "not sent at \(stage) (\(why)\(reply.map { ", \($0)" } ?? ""))"
        case .unanswered(let why): "unanswered (\(why))"
        }
    }
}

extension NodeEffect {
    var summary: String {
        switch self {
        case .cluster(let request): request.summary
        case .versionActive(let versions, let peers): "version \(versions.lowerBound) is active, with \(peers.sorted())"
        case .readContent(let ticket, let content, let limit):
            "read \(min(limit, Int(content.byteCount))) bytes of \(content.journal.abbreviation) (\(ticket.number & 0xffff))"
        case .admission(let ticket, let refusal): "ticket \(ticket.number): \(refusal?.description ?? "admitted")"
        case .answer(let ticket, .queued(let id)): "250 for ticket \(ticket.number): \(id.abbreviation)"
        case .answer(let ticket, .refused(let reply)): "ticket \(ticket.number) refused: \(reply)"
        case .streamDurable(let stream, let bytes): "stream \(stream.number): \(bytes) bytes durable"
        case .streamLost(let stream): "stream \(stream.number) lost"
        case .findHosts(_, let domain): "find the hosts of \(domain)"
        case .connect(let connection, let upstream, let target, _):
            "connect \(connection.number) to \(upstream)"
                + (target.map { " for \($0.domain) from \($0.sourceAddresses)" } ?? "")
        case .transact(let connection, let transaction):
            "connection \(connection.number): transaction \(transaction.request.id), \(transaction.message.abbreviation) "
                + "attempt \(transaction.attempt), for \(transaction.request.recipients.map(\.description))"
        case .attemptCommitted(let connection, let id): "connection \(connection.number): transaction \(id) may finish"
        case .interrupt(let connection, let id): "connection \(connection.number): interrupt transaction \(id)"
        case .close(let connection): "close connection \(connection.number)"
        case .commandAnswer(_, let answer): "command: \(answer.rawValue)"
        case .writeAnswer(let ticket, let refused):
            "recorded (ticket \(ticket.number))\(refused.map { ": \($0)" } ?? "")"
        case .diskForgotten(let replica): "\(replica) forgotten"
        case .suppressions: "request to the store"
        case .quarantineChanged(let items): "\(items.count) items are quarantined"
        case .asked(let peer, _): "asked by \(peer)"
        case .responseNoted(let journal, _, let note):
            "\(journal.abbreviation) has the response \(note.id.abbreviation)"
        case .answered(let peer, _): "answered by \(peer)"
        case .log(let logEvent): "note: \(logEvent.summary)"
        case .drainRequested: "drain requested"
        case .drainSessions: "drain the sessions"
        case .admitSessions: "admit sessions"
        case .drained: "drained"
        }
    }

    /// A hash of the effect's kind and main parameters, without its payload.
    var fingerprint: UInt64 {
        switch self {
        case .cluster(let request): request.fingerprint
        case .versionActive(let versions, _): 5 ^ UInt64(versions.lowerBound) << 8
        case .readContent(let ticket, _, _): 7 ^ ticket.number << 8
        case .answer(let ticket, _): 8 ^ ticket.number << 8
        case .streamDurable(let stream, let bytes): 9 ^ stream.number << 8 ^ bytes << 32
        case .streamLost(let stream): 10 ^ stream.number << 8
        case .connect(let connection, _, _, _): 11 ^ connection.number << 8
        case .transact(let connection, let transaction):
            12 ^ connection.number << 8 ^ transaction.message.ulid.low ^ UInt64(transaction.attempt) << 48
        case .attemptCommitted(let connection, let id): 13 ^ connection.number << 8 ^ id << 32
        case .interrupt(let connection, let id): 14 ^ connection.number << 8 ^ id << 32
        case .close(let connection): 15 ^ connection.number << 8
        case .commandAnswer(let ticket, _): 16 ^ ticket.number << 8
        case .writeAnswer(let ticket, _): 17 ^ ticket.number << 8
        case .diskForgotten, .asked, .answered, .suppressions, .quarantineChanged, .findHosts, .responseNoted: 18
        case .log: 19
        case .drainSessions: 20
        case .admitSessions: 21
        case .drained: 22
        case .drainRequested: 23
        case .admission(let ticket, _): 24 ^ ticket.number << 8
        }
    }

    /// Whether the effect is periodic heartbeat traffic, which would flood the trace.
    var isHeartbeat: Bool {
        guard case .cluster(.send(_, let message)) = self else { return false }
        switch message {
        case .pulse, .pulseReply, .recordsDigest: return true
        default: return false
        }
    }

    /// Whether a crash may be injected after this effect. Heartbeats are too frequent, and network faults cover their
    /// loss.
    var allowsCrashInjection: Bool { !isHeartbeat }
}

extension LogEvent {
    fileprivate var summary: String {
        switch self {
        case .accepted(let accepted, _): "accepted \(accepted.id.abbreviation)"
        case .possibleDuplicate(let id, let reason): "\(id.abbreviation) may arrive twice: \(reason)"
        case .resubmitted(let first, _): "sent again: \(first.abbreviation)"
        case .result(let result):
            "\(result.status.rawValue) \(result.id.abbreviation) to \(String(decoding: result.to, as: UTF8.self)) by \(result.upstream)"
                + (result.retryDelay.map { ", next in \($0)" } ?? "")
        case .done(let message, let sent, let bounced, let age):
            "done \(message.abbreviation), \(sent) sent, \(bounced) bounced, age \(age)"
        case .upstreamDown(let name, let reason, let next): "\(name) is down (\(reason)), next probe in \(next)"
        case .upstreamUp(let name): "\(name) is up"
        case .upstreamRefusing(let name, let reply): "\(name) refuses everything: \(reply)"
        case .upstreamEjected(let name, let mail, let period, _): "\(name) is ejected for \(mail), for \(period)"
        case .upstreamSilent(let name, let isSilent): "\(name) \(isSilent ? "is silent" : "reports again")"
        case .resent(let command, _, let upstream): "\(command.message.abbreviation) is resent from \(upstream)"
        case .upstreamBlocked(let name, let provider, _): "\(provider) blocks \(name)"
        case .upstreamRampingUp(let name, let provider, let percent): "\(name) returns to \(provider): \(percent) %"
        case .upstreamUnblocked(let name, let provider): "\(provider) takes from \(name) again"
        case .bounceStorm(let name, let results): "\(name) refuses nearly everything: \(results)"
        case .takeover(let journal, let epoch, let from, let messages, let uncertain, _):
            "takeover of \(journal.abbreviation) from \(from), epoch \(epoch), \(messages) messages, \(uncertain) uncertain"
        case .firstDeliveryAfterTakeover(let journal, let after):
            "the first delivery of \(journal.abbreviation) after \(after)"
        case .ownershipLost(let journal, let epoch, let reason):
            "lost \(journal.abbreviation), epoch \(epoch): \(reason)"
        case .handedOver(let journal, let epoch): "handed over \(journal.abbreviation), epoch \(epoch)"
        case .mailStranded(let journal, let upstreams, let successor):
            "\(journal.abbreviation) has mail for \(upstreams), which \(successor) can deliver"
        case .copyMade(let journal, let disk, _): "\(disk.node) has a copy of \(journal.abbreviation)"
        case .peerUp(let peer): "\(peer) is up"
        case .peerDown(let peer, let isProved): "\(peer) is down\(isProved ? ", proved" : "")"
        case .lateOutcome(let message, let isUsed): "late outcome of \(message.abbreviation)\(isUsed ? ", used" : "")"
        case .journalOpened(let journal): "opened \(journal.abbreviation)"
        case .compactionFailed(let journal, let reason): "\(journal.abbreviation) cannot be compacted: \(reason)"
        case .journalRetired(let journal): "retired \(journal.abbreviation)"
        case .damage(let journal, let at, let reason): "damage in \(journal.abbreviation) at \(at): \(reason)"
        case .diskReverted(let witness): "\(witness.node) shows that the disk was reverted"
        case .clockStepped(let by): "the clock stepped by \(by)"
        case .bounceDropped(let message, let reason): "bounce of \(message.abbreviation) dropped: \(reason)"
        case .providerOutage(let provider, let reply): "\(provider) rejects known addresses: \(reply)"
        case .suppressed(let entry): "suppressed \(entry.address): \(entry.reason)"
        case .suppressionsChanged(let added, let removed, _, _): "suppressions: \(added) added, \(removed) removed"
        case .ruled(let rule): "rule: mail \(rule.subject.descriptionPhrase), \(rule.action.keyword)"
        case .ruleEnded(let rule): "rule ended: mail \(rule.subject.descriptionPhrase), \(rule.action.keyword)"
        case .diskLow(let free): "disk low, \(free) free"
        case .diskOK: "disk ok"
        case .diskStalled: "disk stalled"
        case .diskResumed: "disk resumed"
        }
    }
}

extension ClusterEvent {
    var summary: String {
        switch self {
        case .peerConnected(let peer, let incarnation): "greeted by \(peer), incarnation \(incarnation)"
        case .disconnected(let peer, let end): "disconnected from \(peer): \(end)"
        case .portProbed(let peer, let knock): "knocked at \(peer): \(knock)"
        case .received(let message, let peer, _): "from \(peer): \(message.summary)"
        case .progressStored: "progress stored"
        case .stored(let journal, let mark): "\(journal.abbreviation) stored up to mark \(mark.number)"
        case .read(let request, let bytes): "read \(bytes.count) bytes of \(request.journal.abbreviation)"
        default: "an event of the node's own"
        }
    }
}

extension ClusterRequest {
    var summary: String {
        switch self {
        case .send(let peer, let message): "to \(peer): \(message.summary)"
        case .disk(let request): request.summary
        case .probePort(let peer): "knock at \(peer)"
        case .rememberPeerDisk(let peer): "met \(peer)"
        case .exitProcess(let reason): "stop: \(reason)"
        }
    }

    /// A hash of the request's kind and main parameters, without its payload.
    var fingerprint: UInt64 {
        switch self {
        case .send(let peer, let message): 30 ^ peer.disk.bits.low ^ message.kindFingerprint << 8
        case .disk(let request): request.fingerprint
        case .probePort: 38
        case .rememberPeerDisk: 39
        case .exitProcess: 40
        }
    }
}

extension Message {
    var summary: String {
        switch self {
        case .pulse(let pulse): "pulse with \(pulse.renewals.count) renewals"
        case .pulseReply(let reply): "pulse reply, \(reply.renewedLeases.count) renewed, \(reply.lostLeases.count) lost"
        case .append(let append):
            "append \(append.bytes.count) bytes to \(append.journal.abbreviation) at \(append.previousOffset), "
                + "epoch \(append.epoch), committed \(append.committedOffset)"
        case .durable(let durable):
            "\(durable.journal.abbreviation) durable up to \(durable.end), epoch \(durable.epoch)"
        case .claim(let claim):
            "claim " + claim.items.map { "\($0.journal.abbreviation) epoch \($0.epoch)" }.joined(separator: ", ")
        case .probe(let probe):
            "probe " + probe.items.map { "\($0.journal.abbreviation) epoch \($0.epoch)" }.joined(separator: ", ")
        case .claimAnswers(let answers): "claim answers \(answers.items.map(\.summary).joined(separator: ", "))"
        case .release(let epochs):
            "release " + epochs.map { "\($0.journal.abbreviation) epoch \($0.epoch)" }.joined(separator: ", ")
        case .lateOutcome(let late):
            "late outcome of \(late.message.abbreviation) recipient \(late.recipient), epoch \(late.epoch)"
        case .fetch(let fetch): "fetch \(fetch.journal.abbreviation) from \(fetch.previousOffset), epoch \(fetch.epoch)"
        case .fetched(let fetched):
            "fetched \(fetched.bytes.count) bytes of \(fetched.journal.abbreviation) at \(fetched.offset), epoch \(fetched.epoch)"
        case .mismatch(let mismatch): "mismatch of \(mismatch.journal.abbreviation), end \(mismatch.end)"
        case .fenced(let fenced):
            "fenced \(fenced.journal.abbreviation) epoch \(fenced.epoch) by \(fenced.promisedEpoch)"
        case .bury(let journal, _): "bury \(journal.abbreviation)"
        case .buried(let journal): "buried \(journal.abbreviation)"
        case .possibleAccepts(let fingerprints, let accepter): "\(fingerprints.count) maybe taken by \(accepter.node)"
        case .taken(let journal, let messages): "\(messages.count) taken in \(journal.abbreviation)"
        case .findKey(let key): "find key \(key.low)"
        case .unknownKey(let key): "unknown key \(key.low)"
        case .recordsDigest: "records digest"
        case .recordsDelta: "records delta"
        case .ask, .answer: "question or answer"
        case .store: "store"
        case .notHere: "not here"
        }
    }

    /// Distinguishes the main kinds of messages in the fingerprint.
    fileprivate var kindFingerprint: UInt64 {
        switch self {
        case .pulse: 1
        case .pulseReply: 2
        case .append(let append): 3 ^ append.previousOffset
        case .durable(let durable): 4 ^ durable.end
        case .probe: 5
        case .claim: 6
        case .claimAnswers: 7
        case .release: 8
        case .lateOutcome: 9
        default: 10
        }
    }
}

extension ClaimAnswers.Item {
    fileprivate var summary: String {
        switch self {
        case .wouldGrant(let offer): "would \(offer.journal.abbreviation) epoch \(offer.epoch)"
        case .granted(let offer):
            "granted \(offer.journal.abbreviation) epoch \(offer.epoch) with \(offer.lastEpoch)/\(offer.end)"
                + (offer.isUndamaged ? "" : ", not whole")
        case .refused(let journal, let epoch, let promised, let left):
            "refused \(journal.abbreviation) epoch \(epoch), promised \(promised) for \(left)"
        case .buried(let journal): "buried \(journal.abbreviation)"
        }
    }
}

extension DiskRequest {
    fileprivate var summary: String {
        switch self {
        case .storePromise(let journal, let promise, let mark):
            "promise \(journal.abbreviation) to \(promise.owner) in epoch \(promise.epoch), mark \(mark.number)"
        case .write(let journal, let offset, let bytes, let mark):
            "write \(bytes.count) bytes to \(journal.abbreviation) at \(offset), mark \(mark.number)"
        case .truncate(let journal, let end, _): "cut \(journal.abbreviation) to \(end)"
        case .writeTombstone(let tombstone, _): "entomb \(tombstone.journal.abbreviation)"
        case .forgetTombstone(let journal): "forget the tombstone of \(journal.abbreviation)"
        case .markDamaged(let journal): "\(journal.abbreviation) is not whole"
        case .clearDamagedMark(let journal): "\(journal.abbreviation) is whole again"
        case .read(let request): "read \(request.count) bytes of \(request.journal.abbreviation) at \(request.offset)"
        case .scan(let journal, let scan, let end): "scan \(scan) of \(journal.abbreviation) up to \(end)"
        case .storeRecords(let bytes, let offset, let version):
            "store records, \(bytes.count) bytes at \(offset), version \(version)"
        case .writeWithGaps(let journal, let offset, _, _): "write \(journal.abbreviation) at \(offset), with gaps"
        case .compact(let journal, let checkpoint, _): "compact \(journal.abbreviation) up to \(checkpoint.upperBound)"
        case .storeDiskVersion(let version): "mark the disk with version \(version)"
        case .setAsideForRequeue(let journal): "rescue \(journal.abbreviation)"
        case .storeProgress(let progress): "store progress, step \(progress.lastMarksOfRuns.last?.step ?? 0)"
        case .setAsideAsDamaged(let journal): "set \(journal.abbreviation) aside"
        }
    }

    fileprivate var fingerprint: UInt64 {
        switch self {
        case .storePromise(let journal, let promise, _): 31 ^ journal.ulid.low ^ promise.epoch
        case .write(let journal, let offset, let bytes, _): 32 ^ journal.ulid.low ^ offset ^ UInt64(bytes.count) << 32
        case .truncate(let journal, let end, _): 33 ^ journal.ulid.low ^ end
        case .writeTombstone(let tombstone, _): 34 ^ tombstone.journal.ulid.low
        case .forgetTombstone(let journal): 35 ^ journal.ulid.low
        case .clearDamagedMark(let journal): 36 ^ journal.ulid.low
        case .markDamaged(let journal): 44 ^ journal.ulid.low
        case .read(let request): 37 ^ request.journal.ulid.low ^ request.offset
        case .scan(let journal, let scan, _): 2 ^ journal.ulid.low ^ scan
        case .storeRecords(let bytes, _, let version): 3 ^ version << 8 ^ UInt64(bytes.count) << 32
        case .writeWithGaps(_, let offset, _, _): 45 ^ offset << 8
        case .compact(_, let checkpoint, _): 46 ^ checkpoint.upperBound << 8
        case .storeDiskVersion(let version): 4 ^ UInt64(version) << 8
        case .setAsideForRequeue(let journal): 47 ^ journal.ulid.low
        case .storeProgress: 48
        case .setAsideAsDamaged(let journal): 6 ^ journal.ulid.low
        }
    }
}
