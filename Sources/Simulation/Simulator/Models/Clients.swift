import Journal
import Node
import Primitives
import SMTP

/// A client with one message. It tries random nodes, as if behind a load balancer, until one replies 250.
final class ClientMessage {
    let serialNumber: Int
    let sender: [UInt8]?
    let recipients: [[UInt8]]
    let size: Int
    let isEightBit: Bool
    var triesLeft: Int
    var options = EnvelopeOptions()
    var user = ""
    var storedFields: [[UInt8]] = []
    /// The holds with which each recipient is accepted.
    var holds: [[Hold]]?
    /// Whether the client resends the message after its connection broke following the final dot.
    var resendsAfterDisconnect = false
    /// Whether the message has a Message-ID and a Date, by which nodes recognise a repeat.
    var hasMessageIDAndDate = false
    /// Whether the message has an idempotency key, by which nodes always recognise a repeat.
    var hasIdempotencyKey = false
    /// Whether the message comes over HTTP, and so without a greeting.
    var isRequest = false
    /// Whether the message may be streamed in pieces, like a large message, even if it is small.
    var mayStream = true
    /// How often the present connection may still submit the message. With 0, the client does not wait for admission.
    var submissionsLeft = 0
    /// The message id that each submission was given.
    var assignedIDs: [MessageID] = []

    init(serialNumber: Int, sender: [UInt8]?, recipients: [[UInt8]], size: Int, isEightBit: Bool, tries: Int) {
        self.serialNumber = serialNumber
        self.sender = sender
        self.recipients = recipients
        self.size = size
        self.isEightBit = isEightBit
        triesLeft = tries
    }
}

enum Client {
    /// A submission that waits for a node's reply.
    struct PendingSubmission {
        var id: MessageID
        var clientMessage: ClientMessage
    }
}

/// Simulated clients: the messages that they submit, and checks of the replies.
extension Simulation {
    func scheduleClients() {
        for _ in 0..<plan.messages {
            scheduler.after(random.duration(.zero...plan.duration)) { [unowned self] in submitRandomMessage() }
        }
    }

    func submitRandomMessage() {
        nextMessageSerialNumber += 1
        let token = nextMessageSerialNumber
        let sender = random.chance(0.12) ? nil : Array("s\(token)@example.com".utf8)
        var recipients: [[UInt8]] = []
        for number in 0..<random.number(1...max(1, random.pick([1, 1, plan.maximumRecipients]))) {
            let kind = random.chance(plan.deadRecipientFraction) ? "dead" : random.chance(0.02) ? "späße" : "r"
            let suffix = plan.reusesAddresses ? 0 : token
            recipients.append(Array("\(kind)\(number).\(suffix)@d\(number % 3).example.net".utf8))
        }
        let letter = ClientMessage(
            serialNumber: token, sender: sender, recipients: recipients,
            size: random.number(0...plan.maximumContentBytes),
            isEightBit: random.chance(0.2), tries: machines.count == 1 ? 1 : 6)
        letter.resendsAfterDisconnect = plan.clientsResendAfterDisconnect
        if plan.usesEnvelopeOptions { letter.options = randomEnvelopeOptions(token, recipients.count) }
        letter.hasMessageIDAndDate = random.chance(0.7)
        letter.hasIdempotencyKey = letter.hasMessageIDAndDate && plan.usesIdempotencyKeys
        totals.clientMessages += 1
        submit(letter)
    }

    /// Random ESMTP parameters for a message; often none.
    private func randomEnvelopeOptions(_ token: Int, _ recipients: Int) -> EnvelopeOptions {
        var random = SeededRandom(seed: plan.seed &* 7919 &+ UInt64(token))
        var options = EnvelopeOptions()
        guard random.chance(0.7) else { return options }
        if random.chance(0.3) { options.returnedContent = random.chance(0.5) ? .whole : .header }
        if random.chance(0.3) { options.envelopeID = Array("E\(token)".utf8) }
        if random.chance(0.2) { options.priority = Int8(random.number(-9...9)) }
        if random.chance(0.1) { options.tls = .required }
        if random.chance(0.2) {
            let longest = min(plan.duration, plan.maximumSettlingTime / 3)
            options.hold = .interval(UInt32(random.number(1...max(1, Int(longest.inSeconds)))))
        }
        for index in 0..<recipients where random.chance(0.5) {
            options.set(RecipientOptions(notify: .init(rawValue: UInt8(random.number(0...7)))), of: index)
        }
        return options
    }

    /// Submits the message to a randomly chosen live node.
    func submit(_ letter: ClientMessage) {
        letter.triesLeft -= 1
        let candidates = machines.filter(\.isRunningUnpaused)
        guard !candidates.isEmpty else { return retryAfterRefusal(letter) }
        connect(letter, to: random.pick(candidates))
    }

    /// Submits the message as a session does, which waits for admission.
    func connect(_ letter: ClientMessage, to machine: Machine) {
        letter.submissionsLeft = Admission.maximumSubmissions
        submit(letter, to: machine)
    }

    func admissionAnswered(_ ticket: Ticket, _ refusal: Reply?, _ machine: Machine) {
        guard let letter = machine.pendingAdmissions.removeValue(forKey: ticket) else { return }
        if let refusal { return refuse(letter, with: refusal, at: machine) }
        // Effects are being carried out, so the node cannot be called now.
        machine.pendingAdmissions[ticket] = letter
        scheduleAfter(.zero, machine) { [unowned self] in
            guard machine.pendingAdmissions.removeValue(forKey: ticket) != nil else { return }
            submitAdmitted(letter, to: machine)
        }
    }

    private func awaitAdmission(_ letter: ClientMessage, for need: Admission.Need, at machine: Machine) {
        let ticket = makeTicket()
        machine.pendingAdmissions[ticket] = letter
        enqueueEvent(machine, .admissionRequested(ticket, need))
    }

    private func refuse(_ letter: ClientMessage, with refusal: Reply, at machine: Machine) {
        logTrace("client \(letter.serialNumber) is refused by \(machine.name): \(refusal)")
        if !refusal.isTransient { fail("admission says \(refusal)") }
        machine.node?.recordDeferredSubmission(
            user: "", sender: letter.sender.map { Address(parsed: $0) }, client: "192.0.2.7",
            reply: refusal.description, at: machine.now(scheduler.now))
        retryAfterRefusal(letter)
    }

    private func submitAgainIfPossible(_ letter: ClientMessage, to machine: Machine) {
        guard letter.submissionsLeft > 0 else { return retryAfterRefusal(letter) }
        awaitAdmission(letter, for: .message, at: machine)
    }

    private func retryAfterRefusal(_ letter: ClientMessage) {
        totals.refused += 1
        guard letter.triesLeft > 0 else { return }
        scheduler.after(random.duration(acrossOrdersOf: plan.clientRetryDelay)) { [unowned self] in
            submit(letter)
        }
    }

    /// Handles a connection that broke before the client got its reply.
    func connectionBroke(_ letter: ClientMessage) {
        totals.unansweredSubmissions += 1
        if letter.resendsAfterDisconnect { retryAfterRefusal(letter) }
    }

    /// Submits the message to this node. Returns its id, or nil if the node did not admit it at once.
    @discardableResult
    func submit(_ letter: ClientMessage, to machine: Machine) -> MessageID? {
        totals.submitted += 1
        let now = machine.now(scheduler.now)
        guard machine.isRunningUnpaused else {
            retryAfterRefusal(letter)
            return nil
        }
        switch machine.node?.admission(for: .transaction, at: now) {
        case .open, nil: return submitAdmitted(letter, to: machine)
        case .wait where letter.submissionsLeft > 0: awaitAdmission(letter, for: .transaction, at: machine)
        case .wait(let refusal), .refused(let refusal): refuse(letter, with: refusal, at: machine)
        }
        return nil
    }

    @discardableResult
    private func submitAdmitted(_ letter: ClientMessage, to machine: Machine) -> MessageID? {
        let now = machine.now(scheduler.now)
        letter.submissionsLeft -= 1
        guard let id = machine.node?.allotMessageID(at: now) else { return nil }
        if oracle.messages[id] != nil { fail("message id \(id) is given twice") }
        let content = Simulation.content(token: letter.serialNumber, size: letter.size, isEightBit: letter.isEightBit)
        let prefix = Array("Received: by relay.example.com id \(id)\r\n".utf8)
        var envelope = Envelope(
            reversePath: letter.sender.map { Address(parsed: $0) }, body: letter.isEightBit ? .eightBit : .sevenBit)
        envelope.recipients = letter.recipients.map { Address(parsed: $0) }
        envelope.smtputf8 = envelope.recipients.contains { $0.isInternationalized }
        envelope.options = letter.options
        let size = UInt64(content.count)
        var fingerprint: MessageFingerprint?
        if letter.hasIdempotencyKey {
            fingerprint = MessageFingerprint(envelope, key: Array("\(letter.serialNumber)".utf8), user: "")
        } else if letter.hasMessageIDAndDate {
            fingerprint = MessageFingerprint(
                envelope, messageID: Array("<\(letter.serialNumber)@example.com>".utf8), size: size, checksum: 0)
        }
        let submission = Submission(
            id: id, envelope: envelope, addedHeaders: prefix, content: .inline(content), size: size,
            hasEightBit: letter.isEightBit,
            headerFields: letter.storedFields + (plan.collectsEvents ? [StoredField.events.encodedField("")] : []),
            fingerprint: fingerprint, clientAddress: "192.0.2.7",
            helo: letter.isRequest ? [] : Array("client.example".utf8), user: letter.user,
            holds: letter.holds.map { Submission.Holds($0) })
        if letter.assignedIDs.isEmpty { submittedMessages.append(letter) }
        letter.assignedIDs.append(id)
        oracle.add(
            TrackedMessage(
                id: id, reversePath: letter.sender, recipients: letter.recipients, content: prefix + content,
                isEightBit: letter.isEightBit, isInternationalized: envelope.smtputf8, options: letter.options,
                submittedAt: scheduler.now))
        if content.count > Node.maximumInlineContentBytes || random.chance(0.2) && letter.mayStream {
            stream(StreamingMessage(submission: submission, content: content, clientMessage: letter, machine: machine))
        } else {
            completeSubmission(submission, letter, machine)
        }
        return id
    }

    static func content(token: Int, size: Int, isEightBit: Bool) -> [UInt8] {
        var content = Array("Subject: \(token)\r\nX-Token: \(token)\r\n\r\n".utf8)
        if isEightBit { content += Array("Grüße\r\n".utf8) }
        var line = 0
        while content.count < size {
            line += 1
            if line % 7 == 0 { content.append(contentsOf: [0x2e, 0x2e]) }
            content += Array("line \(line) of message \(token) ".utf8)
            content.append(contentsOf: repeatElement(UInt8(0x61 + line % 26), count: min(size, 900) / (1 + line % 5)))
            content.append(contentsOf: [0x0d, 0x0a])
        }
        return content
    }

    private func completeSubmission(_ submission: Submission, _ letter: ClientMessage, _ machine: Machine) {
        let ticket = makeTicket()
        machine.pendingSubmissions[ticket] = Client.PendingSubmission(id: submission.id, clientMessage: letter)
        let keys = machine.withNode { $0.keysToCheck(atAcceptanceOf: submission) } ?? []
        guard !keys.isEmpty else { return pass(submission, ticket, letter, to: machine) }
        lookUpSuppressions(keys, machine) { [unowned self] in
            pass(submission.replacing(suppressions: $0), ticket, letter, to: machine)
        }
    }

    private func pass(_ submission: Submission, _ ticket: Ticket, _ letter: ClientMessage, to machine: Machine) {
        enqueueEvent(machine, .submitted(ticket, submission))
        guard rollFault(.vanish, 0.1) else { return }
        scheduleAfter(random.duration(.zero...(.milliseconds(20))), machine) { [unowned self] in
            guard machine.pendingSubmissions.removeValue(forKey: ticket) != nil else { return }
            enqueueEvent(machine, .submitterGone(submission.id))
            connectionBroke(letter)
        }
    }

    // MARK: Large messages

    /// A large message that is being streamed to a node.
    private struct StreamingMessage {
        let submission: Submission
        let content: [UInt8]
        let clientMessage: ClientMessage
        let machine: Machine
        var stream = StreamID(0)
        var pieceSize = 0
    }

    /// Streams a message in pieces, staying at most two pieces ahead of the disk.
    private func stream(_ message: StreamingMessage) {
        let machine = message.machine
        guard let stream = machine.node?.beginStream(at: machine.now(scheduler.now)) else {
            return submitAgainIfPossible(message.clientMessage, to: machine)
        }
        var message = message
        message.stream = stream
        message.pieceSize = min(Node.maximumInlineContentBytes, max(100, message.content.count / random.number(1...5)))
        machine.durableBytesByStream[stream] = 0
        streamNextPiece(of: message, from: 0)
    }

    private func streamNextPiece(of message: StreamingMessage, from start: Int) {
        let machine = message.machine
        guard let durable = machine.durableBytesByStream[message.stream] else {
            // The node reported `streamLost`.
            oracle.messages[message.submission.id]?.answer = .refused
            return submitAgainIfPossible(message.clientMessage, to: machine)
        }
        if start - Int(durable) > 2 * message.pieceSize {
            return scheduleAfter(.milliseconds(5), machine) { [unowned self] in
                streamNextPiece(of: message, from: start)
            }
        }
        if rollFault(.abortStream, 0.05) {
            machine.durableBytesByStream[message.stream] = nil
            oracle.messages[message.submission.id]?.answer = .refused
            return enqueueEvent(machine, .streamAborted(message.stream))
        }
        if start >= message.content.count {
            machine.durableBytesByStream[message.stream] = nil
            let whole = message.submission.replacing(content: .streamed(message.stream))
            return completeSubmission(whole, message.clientMessage, machine)
        }
        let end = min(start + message.pieceSize, message.content.count)
        enqueueEvent(machine, .streamed(message.stream, Array(message.content[start..<end])))
        scheduleAfter(randomUpstreamLatency(), machine) { [unowned self] in streamNextPiece(of: message, from: end) }
    }

    func submissionAnswered(_ ticket: Ticket, _ answer: SubmissionAnswer, _ machine: Machine) {
        // A client that is gone gets no answer.
        guard let sent = machine.pendingSubmissions.removeValue(forKey: ticket) else { return }
        let id = sent.id
        switch answer {
        case .queued(let given):
            totals.accepted += 1
            if given != id {
                guard sent.clientMessage.hasMessageIDAndDate, sent.clientMessage.assignedIDs.contains(given) else {
                    return fail("\(id) is answered as \(given)")
                }
                totals.recognisedResubmissions += 1
                oracle.messages[id]?.answer = .refused
            }
            oracle.messages[given]?.answer = .queued
            if oracle.messages[given]?.journals.isEmpty == true {
                fail("I5: \(given) is answered 250 before its accept is committed on a majority of disks")
            }
            checkQueueLimit(machine)
        case .refused(let reply):
            if !reply.isTransient { fail("a submission is answered \(reply)") }
            oracle.messages[id]?.answer = .refused
            guard answer.isNotStored else { return retryAfterRefusal(sent.clientMessage) }
            unstoredMessageIDs.append(id)
            submitAgainIfPossible(sent.clientMessage, to: machine)
        }
    }

    /// Invariant 22. Only the salvage of a damaged file may queue a frame that was never committed.
    func checkUnstoredMessagesStayUnstored() {
        for id in unstoredMessageIDs {
            guard let message = oracle.messages[id], !message.isDamaged, !message.journals.isEmpty else { continue }
            fail("I22: \(id.abbreviation) was committed, although its node said that it was not stored")
        }
    }

    /// Invariant 16: of the copies that a recipient got of one client's message, at most one is not marked in a journal.
    func checkDuplicatesAreMarked() {
        for letter in submittedMessages where !plan.mayBreakLeases {
            let copies = letter.assignedIDs.compactMap { oracle.messages[$0] }
            // Nothing identifies the retry of a message without a fingerprint, after its reply was lost.
            guard
                copies.allSatisfy({
                    !$0.isDamaged && (letter.hasMessageIDAndDate || $0.answer != .unknown)
                })
            else { continue }
            for index in letter.recipients.indices {
                let unmarked = copies.map { $0.recipients[index] }.filter { !$0.isMarkedUncertain }
                guard unmarked.reduce(0, { $0 + $1.deliveries.count }) > 1 else { continue }
                fail(
                    "I16: \(text(letter.recipients[index])) got \(letter.assignedIDs.map(\.abbreviation)) twice, and it is not listed"
                )
            }
        }
    }

    private func checkQueueLimit(_ machine: Machine) {
        let limit = machine.configuration.maximumQueuedMessages
        guard machines.count == 1, limit < 1000 else { return }
        let queued = oracle.unfinished.filter {
            // Do not count damaged messages, which the node may have lost.
            oracle.messages[$0]?.answer == .queued && oracle.messages[$0]?.isDamaged == false
        }.count
        if queued > limit { fail("\(queued) messages are queued, and \(limit) are allowed") }
    }
}
