package import Primitives

/// A delivery status notification to a message's sender: the message failed, is delayed, or was relayed to a server
/// that sends no notifications (RFC 3464, in the `multipart/report` of RFC 6522).
///
/// The report is pure ASCII, because the servers on the way back may accept nothing else (RFC 6533 §4.5). The
/// exceptions are a report whose own envelope is internationalised, which needs SMTPUTF8, and one that returns a whole
/// 8-bit message. Internationalised parts use the `message/global-…` types of RFC 6533. The reverse-path is always
/// null, so that no report causes another (RFC 5321 §4.5.5).
package struct DeliveryReport: Hashable, Sendable {
    /// What happened to one recipient.
    package enum RecipientOutcome: Hashable, Sendable {
        /// The reply is a permanent rejection.
        case refused
        /// Not delivered within the message's lifetime; the reply is the last one.
        case expired
        /// Not delivered so far; the reply is the last one.
        case delayed
        /// An operator cancelled delivery, for this reason.
        case givenUp(String)
        /// A server that sends no notifications accepted the message; the reply is that server's.
        case relayed

        package var isFailure: Bool { self != .delayed && self != .relayed }
    }

    package struct Recipient: Hashable, Sendable {
        package var address: Address
        /// The ORCPT parameter as the client sent it; empty for none.
        package var original: [UInt8] = []
        package var cause: RecipientOutcome
        package var reply: Reply?
        /// The host name or address of the upstream that gave the reply; nil when none did.
        package var remote: String?
        package var lastAttempt: WallTime?

        package init(
            _ address: Address, _ cause: RecipientOutcome, reply: Reply? = nil, remote: String? = nil,
            lastAttempt: WallTime? = nil
        ) {
            self.address = address
            self.cause = cause
            self.reply = reply
            self.remote = remote
            self.lastAttempt = lastAttempt
        }
    }

    /// The part of the original message to return. The bytes are dot-stuffed.
    package enum ReturnedOriginal: Hashable, Sendable {
        /// Only the header. Any bytes after the first empty line are left out.
        case header([UInt8])
        case whole([UInt8])

        /// Control fields can hold other recipients' data, and a report may leave by any upstream.
        fileprivate var withoutControlFields: ReturnedOriginal {
            func stripped(_ content: [UInt8]) -> [UInt8] {
                var content = content
                HeaderSection.remove(fromStuffed: &content) { name, _ in ControlField(rawValue: name) != nil }
                return content
            }
            switch self {
            case .header(let content): return .header(stripped(content))
            case .whole(let content): return .whole(stripped(content))
            }
        }
    }

    package struct Content: Hashable, Sendable {
        /// Dot-stuffed, ends with CRLF, without the final dot.
        package var bytes: [UInt8]
        package var body: Envelope.BodyType
        package var smtputf8: Bool
    }

    /// The report's own id, from which its Message-ID and MIME boundary are derived.
    package var id: MessageID
    package var date: WallTime
    /// The report's sender as configured, such as `postmaster@example.net`.
    package var from: Address
    /// The original's reverse-path.
    package var to: Address
    package var reportingHost: String
    package var originalID: MessageID
    package var arrival: WallTime
    package var recipients: [Recipient]
    package var original: ReturnedOriginal
    package var retriedUntil: WallTime?
    /// ENVID as the client gave it; empty for none.
    package var envelopeID: [UInt8] = []
    /// The FUTURERELEASE request of the original message (RFC 4865 §5.1.2).
    package var futureRelease: EnvelopeOptions.Hold?

    /// Another mail system's explanation, quoted in the human-readable part.
    package var quotedExplanation = ""

    /// The returned header is truncated to this many bytes, in whole lines.
    package static let maximumReturnedHeaderSize = 32 * 1024
    /// A longer message is never returned whole, because the report must fit into an outcome's 1 MiB journal frame.
    package static let maximumReturnedMessageSize = 256 * 1024
    /// `shortenReplies` truncates each reply and reason to this many bytes by default.
    package static let shortenedReplyLength = 256
    /// A report lists at most this many recipients; its text says how many more there were.
    package static let maximumRecipients = 1000

    package init(
        id: MessageID, date: WallTime, from: Address, to: Address, reportingHost: String, originalID: MessageID,
        arrival: WallTime, recipients: [Recipient], original: ReturnedOriginal
    ) {
        self.id = id
        self.date = date
        self.from = from
        self.to = to
        self.reportingHost = reportingHost
        self.originalID = originalID
        self.arrival = arrival
        self.recipients = recipients
        self.original = original.withoutControlFields
    }

    /// Shrinks the report by one step per call: first it truncates long replies, then drops the returned body, then drops the
    /// reply texts. Returns false if nothing is left to remove.
    package mutating func shorten() -> Bool {
        if shortenReplies() { return true }
        guard case .whole(let message) = original else { return shortenReplies(to: 0) }
        original = .header(message)
        return true
    }

    /// Truncates the replies and cancellation reasons. Returns false if none exceeded the limit.
    @discardableResult
    package mutating func shortenReplies(to limit: Int = shortenedReplyLength) -> Bool {
        let before = recipients
        for index in recipients.indices {
            if let text = recipients[index].reply?.text {
                recipients[index].reply?.text = Array(text.characterSafePrefix(limit))
            }
            if case .givenUp(let reason) = recipients[index].cause {
                recipients[index].cause = .givenUp(reason.truncated(toBytes: limit))
            }
        }
        return recipients != before
    }

    package func content() -> Content {
        var text = ReportText()
        writeHeader(&text)
        text.writeLine("This is a MIME-encoded message (RFC 3464).")
        text.writeLine("")
        let explanation = self.explanation
        let isPlain = explanation.bytes.allSatisfy { $0 < 0x80 }
        write(part: "text/plain; charset=\(isPlain ? "us-ascii" : "utf-8")", "Notification", explanation, &text)
        let status = self.deliveryStatusPart
        let isGlobalStatus = status.bytes.contains { $0 >= 0x80 }
        write(
            part: isGlobalStatus ? "message/global-delivery-status" : "message/delivery-status", "Delivery report",
            status, &text)
        writeOriginal(&text)
        text.writeLine("--\(boundary)--")
        let isEightBit = text.bytes.contains { $0 >= 0x80 }
        return Content(bytes: text.bytes, body: isEightBit ? .eightBit : .sevenBit, smtputf8: isInternationalized)
    }

    /// The report's own envelope needs SMTPUTF8, so any part of the report may contain UTF-8.
    private var isInternationalized: Bool { from.isInternationalized || to.isInternationalized }
    private var hasFailures: Bool { recipients.contains { $0.cause.isFailure } }
    private var isDelay: Bool { !hasFailures && recipients.contains { $0.cause == .delayed } }
    private var listedRecipients: ArraySlice<Recipient> { recipients.prefix(Self.maximumRecipients) }
    private var sanitizedReportingHost: String {
        String(reportingHost.map { $0.isASCII && $0 > " " && $0 != "\u{7f}" ? $0 : "?" })
    }
    private var boundary: String { "=_report_\(id)" }
}

// The report's header and MIME parts, in the order in which they are written.
extension DeliveryReport {
    private func writeHeader(_ text: inout ReportText) {
        let subject =
            if hasFailures {
                "Undelivered Mail Returned to Sender"
            } else if isDelay {
                "Delayed Mail (still being retried)"
            } else {
                "Successful Mail Relay Report"
            }
        text.writeLine("Date: \(date.rfc5322)")
        text.writeLine("From: Mail Delivery System <", from.bytes, ">")
        text.writeLine("To: <", to.bytes, ">")
        text.writeLine("Subject: \(subject)")
        text.writeLine("Message-ID: <\(id)@\(sanitizedReportingHost)>")
        text.writeLine("Auto-Submitted: auto-replied")
        text.writeLine("MIME-Version: 1.0")
        text.writeLine("Content-Type: multipart/report; report-type=delivery-status;")
        text.writeLine("\tboundary=\"\(boundary)\"")
        text.writeLine("")
    }

    /// Writes a MIME part. A non-ASCII body becomes quoted-printable, unless the report is sent with SMTPUTF8.
    private func write(part type: String, _ description: String, _ body: ReportText, _ text: inout ReportText) {
        text.writeLine("--\(boundary)")
        text.writeLine("Content-Type: \(type)")
        text.writeLine("Content-Description: \(description)")
        let isASCII = body.bytes.allSatisfy { $0 < 0x80 }
        if !isASCII {
            text.writeLine("Content-Transfer-Encoding: \(isInternationalized ? "8bit" : "quoted-printable")")
        }
        text.writeLine("")
        text.append(wire: isASCII || isInternationalized ? body.bytes : quotedPrintable(wire: body.bytes))
    }

    /// The human-readable part.
    private var explanation: ReportText {
        var text = ReportText()
        text.writeLine("This is the mail system at host \(sanitizedReportingHost).")
        if isDelay {
            text.writeLine("")
            text.writeParagraph("THIS IS A WARNING ONLY. YOU DO NOT NEED TO SEND YOUR MESSAGE AGAIN.")
            text.writeLine("")
            let until = retriedUntil.map { " It will be retried until \($0.rfc5322)." } ?? ""
            text.writeParagraph("Your message could not be delivered yet." + until)
            write(listedRecipients.filter { $0.cause == .delayed }, &text)
        } else if hasFailures {
            text.writeLine("")
            text.writeParagraph("I'm sorry to have to inform you that your message could not be delivered to:")
            write(listedRecipients.filter(\.cause.isFailure), &text)
        }
        let relayed = listedRecipients.filter { $0.cause == .relayed }
        if !relayed.isEmpty {
            text.writeLine("")
            text.writeParagraph(
                "Your message was relayed for the following recipients to a server that does not confirm "
                    + "delivery. You will be notified again only if delivery fails:")
            write(relayed, &text)
        }
        if recipients.count > listedRecipients.count {
            text.writeLine("")
            text.writeLine("and \(recipients.count - listedRecipients.count) more recipients.")
        }
        if !quotedExplanation.isEmpty {
            text.writeLine("")
            text.writeLine("The remote mail system reported:")
            text.writeLine("")
            text.writeQuote(quotedExplanation)
        }
        text.writeLine("")
        text.writeParagraph("The message arrived here on \(arrival.rfc5322) and had the queue id \(originalID).")
        text.writeLine("")
        return text
    }

    private func write(_ recipients: [Recipient], _ text: inout ReportText) {
        for recipient in recipients {
            text.writeLine("")
            text.writeLine("<", recipient.address.bytes, ">")
            text.writeParagraph(recipient.explanation, indent: 4)
            if let reply = recipient.reply {
                text.writeParagraph((recipient.remote.map { "\($0) said: " } ?? "") + reply.description, indent: 4)
            }
        }
    }

    /// The machine-readable part (RFC 3464 §2).
    private var deliveryStatusPart: ReportText {
        var text = ReportText()
        if let id = XText.decode(envelopeID), !id.isEmpty { text.writeLine("Original-Envelope-Id: ", id) }
        text.writeField("Reporting-MTA", "dns; \(sanitizedReportingHost)")
        text.writeField("X-Baton-Queue-ID", originalID.description)
        text.writeField("Arrival-Date", arrival.rfc5322)
        switch futureRelease {
        case .interval(let seconds): text.writeField("Future-Release-Request", "for;\(seconds)")
        case .until(let time): text.writeField("Future-Release-Request", "until;\(time.rfc3339)")
        case nil: break
        }
        for recipient in listedRecipients {
            text.writeLine("")
            if let original = original(of: recipient) { text.writeLine("Original-Recipient: ", original) }
            let address = recipient.address
            if address.isInternationalized {
                text.writeLine(
                    "Final-Recipient: utf-8; ",
                    isInternationalized ? address.bytes : UniText.encode(address.bytes))
            } else {
                text.writeLine("Final-Recipient: rfc822; ", address.bytes)
            }
            text.writeField("Action", recipient.action)
            text.writeField("Status", recipient.status.description)
            if let remote = recipient.remote { text.writeField("Remote-MTA", "dns; \(remote)") }
            if let reply = recipient.reply { text.writeField("Diagnostic-Code", "smtp; \(reply)") }
            if let last = recipient.lastAttempt { text.writeField("Last-Attempt-Date", last.rfc5322) }
            if recipient.cause == .delayed, let retriedUntil {
                text.writeField("Will-Retry-Until", retriedUntil.rfc5322)
            }
        }
        text.writeLine("")
        return text
    }

    /// The decoded ORCPT, such as `rfc822; ann+x@example.com`. UTF-8 is escaped unless the report is internationalised.
    private func original(of recipient: Recipient) -> [UInt8]? {
        guard let semicolon = recipient.original.firstIndex(of: 0x3b) else { return nil }
        let type = Array(recipient.original[..<semicolon])
        let text = recipient.original[(semicolon + 1)...]
        let characters: [UInt8]
        if type.map({ lowercased($0) }) == Array("utf-8".utf8) {
            characters = UniText.decode(text) ?? Array(text)
        } else {
            characters = XText.decode(text) ?? Array(text)
            if characters.allSatisfy({ $0 < 0x80 }) { return type + [0x3b, 0x20] + characters }
        }
        return Array("utf-8; ".utf8) + (isInternationalized ? characters : UniText.encode(characters))
    }

    /// Writes the part that returns the original message or its header (RFC 6522 §4, RFC 6533 §4.2, §4.3).
    private func writeOriginal(_ text: inout ReportText) {
        var part = ReportText()
        guard case .whole(let message) = original, hasFailures else {
            let header = returnedHeader
            part.append(wire: header)
            part.writeLine("")
            let isGlobal = header.contains { $0 >= 0x80 }
            return write(
                part: isGlobal ? "message/global-headers" : "text/rfc822-headers", "Undelivered Message Headers", part,
                &text)
        }
        let hasGlobalHeader = Self.header(of: message).contains { $0 >= 0x80 }
        part.append(wire: message)
        if message.last != 0x0a { part.writeLine("") }
        if hasGlobalHeader || message.allSatisfy({ $0 < 0x80 }) {
            return write(
                part: hasGlobalHeader ? "message/global" : "message/rfc822", "Undelivered Message", part, &text)
        }
        // `message/rfc822` must not be encoded (RFC 2046 §5.2.1). If an upstream lacks 8BITMIME, its inner parts are encoded later.
        text.writeLine("--\(boundary)")
        text.writeLine("Content-Type: message/rfc822")
        text.writeLine("Content-Description: Undelivered Message")
        text.writeLine("Content-Transfer-Encoding: 8bit")
        text.writeLine("")
        text.append(wire: part.bytes)
    }

    /// The message's header: the bytes before the first empty line.
    private static func header(of message: [UInt8]) -> ArraySlice<UInt8> {
        var start = 0
        while let end = message[start...].firstIndex(of: 0x0a) {
            if end - start <= 1 { return message[..<start] }
            start = end + 1
        }
        return message[...]
    }

    /// RFC 5321 §4.5.3.1.6 allows 998 octets plus a stuffing dot, so every line that was accepted is returned in full.
    private static let maximumLineLength = 999

    /// The original's header, sanitized: bounded in size, with lines within RFC 5322's limit, no control bytes, and no
    /// 8-bit bytes unless it is valid UTF-8.
    private var returnedHeader: [UInt8] {
        let original =
            switch original {
            case .header(let bytes), .whole(let bytes): Self.header(of: bytes)
            }
        let isText = String(validating: original, as: UTF8.self) != nil
        var header: [UInt8] = []
        for line in original.split(separator: 0x0a, omittingEmptySubsequences: false) {
            let words = line.last == 0x0d ? line.dropLast() : line
            if words.isEmpty || header.count + words.count + 2 > Self.maximumReturnedHeaderSize { break }
            // Dot-stuffed input never has a single leading dot. If one occurs anyway, it must not end the report.
            if words.first == 0x2e, words.dropFirst().first != 0x2e { header.append(0x2e) }
            ReportText.append(words, keepingUTF8: isText, limit: Self.maximumLineLength, to: &header)
            header.append(text: "\r\n")
        }
        return header
    }
}

extension DeliveryReport.Recipient {
    fileprivate var explanation: String {
        switch cause {
        case .refused where reply == nil: "The message was rejected."
        case .refused: "The message was rejected permanently:"
        case .expired where reply == nil: "No server could be reached before the message expired."
        case .expired: "The message expired in the queue. The last reply was:"
        case .delayed where reply == nil: "No server could be reached so far."
        case .delayed: "The last reply was:"
        case .givenUp(let reason):
            "Delivery was cancelled by an administrator" + (reason.isEmpty ? "." : ": \(reason)")
                + (reply == nil ? "" : " The last reply was:")
        case .relayed: "The message was accepted:"
        }
    }

    fileprivate var action: String { cause.isFailure ? "failed" : cause == .delayed ? "delayed" : "relayed" }

    /// The status code (RFC 3463): the reply's enhanced code if its class matches the action, otherwise a generic one.
    fileprivate var status: EnhancedCode {
        let `class`: UInt8 = cause.isFailure ? 5 : cause == .delayed ? 4 : 2
        if let enhanced = reply?.enhanced, enhanced.class == `class` { return enhanced }
        switch cause {
        case .expired: return EnhancedCode(5, 4, 7)
        case .givenUp: return EnhancedCode(5, 7, 0)
        case .refused, .delayed, .relayed: return EnhancedCode(`class`, 0, 0)
        }
    }
}
