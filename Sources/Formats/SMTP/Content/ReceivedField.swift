package import Primitives

/// The trace field that a relay prepends to each message (RFC 5321 §4.4), and the `Date` and `Message-ID` fields that
/// it adds if they are missing.
///
///     Received: from client.example ([192.0.2.1]) by relay.example with ESMTPS
///      (TLSv1.3 TLS_AES_256_GCM_SHA384) id 01JD9Q4X7M2TB3Z1N4V8K5C6WH
///      for <ann@example.net>; Tue, 24 Nov 2026 12:04:31 +0000
package struct ReceivedField: Hashable, Sendable {
    /// The protocol in the field's `with` clause (RFC 3848, RFC 6531 §4.3).
    package struct Transport: Hashable, Sendable {
        package var isExtended: Bool
        package var isTLS: Bool
        package var isAuthenticated: Bool
        package var smtputf8: Bool
        /// The message was submitted over HTTP instead of SMTP.
        package var isHTTP = false

        var name: StaticString {
            if isHTTP { return "HTTP" }
            guard isExtended else { return "SMTP" }
            return switch (isTLS, isAuthenticated) {
            case (false, false): smtputf8 ? "UTF8SMTP" : "ESMTP"
            case (true, false): smtputf8 ? "UTF8SMTPS" : "ESMTPS"
            case (false, true): smtputf8 ? "UTF8SMTPA" : "ESMTPA"
            case (true, true): smtputf8 ? "UTF8SMTPSA" : "ESMTPSA"
            }
        }
    }

    // `Optional<T>` instead of `T?` saves a copy in the initializers, as in `AcceptRecord`.
    package var hello: [UInt8]
    package var clientAddress: [UInt8]
    /// The client's reverse DNS name; empty if unknown.
    package var clientName: [UInt8]
    package var hostname: [UInt8]
    package var transport: Transport
    package var tls: Optional<TLSInfo>
    package var id: ULID
    /// Set only if the message has a single recipient: `for` must not reveal one recipient to another (RFC 5321 §7.6).
    package var recipient: Optional<Address>
    package var time: WallTime
    /// The MT-PRIORITY that the client requested (RFC 6710 §4.1).
    package var priority: Optional<Int8>
    /// The domain of the `Message-ID` that is generated for a message without one.
    package var messageIDDomain: [UInt8]

    package init(session: borrowing ServerSession, envelope: borrowing Envelope, id: ULID, time: WallTime) {
        hello = session.hello?.name ?? []
        clientAddress = session.client.address
        clientName = session.client.name
        hostname = session.policy.hostname
        tls = session.client.tls
        transport = Transport(
            isExtended: session.hello?.isExtended ?? false, isTLS: session.client.isTLS,
            isAuthenticated: session.user != nil, smtputf8: envelope.smtputf8)
        self.id = id
        recipient = envelope.recipients.count == 1 ? envelope.recipients[0].withASCIIDomain : nil
        self.time = time
        priority = envelope.options.priority
        messageIDDomain = hostname
    }

    /// The field for a message that an application submitted over HTTP.
    package init(application: String, client: String, hostname: String, envelope: Envelope, id: ULID, time: WallTime) {
        hello = Array(application.utf8)
        clientAddress = Array(client.utf8)
        clientName = []
        self.hostname = Array(hostname.utf8)
        tls = nil
        transport = Transport(isExtended: true, isTLS: false, isAuthenticated: true, smtputf8: false, isHTTP: true)
        self.id = id
        recipient = envelope.recipients.count == 1 ? envelope.recipients[0].withASCIIDomain : nil
        self.time = time
        priority = envelope.options.priority
        // The sender's domain is the same on every node, so a retried request gets the same Message-ID.
        messageIDDomain = envelope.reversePath.map { Array($0.domain) } ?? self.hostname
    }

    /// Appends the fields that precede the content: `Received`, and `Date` and `Message-ID` if the content lacks them.
    /// No line begins with a dot, so they need no dot-stuffing.
    package func appendGeneratedFields(for content: ContentSummary, hidesClient: Bool = false, to output: inout [UInt8])
    {
        output.append(atMost: maximumSize + messageIDDomain.count + 128) { output in
            write(to: &output, hidesClient: hidesClient)
            if !content.hasDate {
                output.append("Date: ")
                output.append(date: time)
                output.append("\r\n")
            }
            if !content.hasMessageID {
                output.append("Message-ID: <")
                output.append(id)
                output.append(0x40)
                appendSanitizedName(messageIDDomain, to: &output)
                output.append(">\r\n")
            }
            if !content.beginsWithHeader { output.append("\r\n") }
        }
    }

    /// Appends the field alone, with its last CRLF.
    package func append(to output: inout [UInt8]) { output.append(atMost: maximumSize) { write(to: &$0) } }

    /// An upper bound on the field's size. The fixed words, line breaks and numbers take less than 256 bytes.
    private var maximumSize: Int {
        hello.count + clientName.count + clientAddress.count + hostname.count + (recipient?.bytes.count ?? 0)
            + (tls.map { $0.version.count + $0.cipher.count } ?? 0) + 256
    }

    private func write(to output: inout TextSink, hidesClient: Bool = false) {
        var folder = FieldFolder()
        if hidesClient {
            output.append("Received:")
        } else {
            output.append("Received: from ")
            appendSanitizedName(hello, to: &output)
            output.append(" (")
            if !clientName.isEmpty {
                appendSanitizedName(clientName, to: &output)
                folder.endPiece(&output)
                output.append(" ")
            }
            output.append(clientAddress.contains(0x3a) ? "[IPv6:" : "[")
            appendSanitizedName(clientAddress, to: &output)
            output.append("])")
        }
        folder.endPiece(&output)
        output.append(" by ")
        appendSanitizedName(hostname, to: &output)
        folder.endPiece(&output)
        output.append(" with ")
        output.append(transport.name)
        folder.endPiece(&output)
        if let tls {
            output.append(" (")
            appendSanitizedName(tls.version, to: &output)
            output.append(" ")
            appendSanitizedName(tls.cipher, to: &output)
            output.append(")")
            folder.endPiece(&output)
        }
        output.append(" id ")
        output.append(id)
        if let recipient {
            folder.endPiece(&output)
            output.append(" for <")
            output.append(recipient.bytes)
            output.append(">")
        }
        if let priority {
            folder.endPiece(&output)
            output.append(priority < 0 ? " PRIORITY -" : " PRIORITY ")
            output.append(decimal: UInt64(priority.magnitude))
        }
        output.append(";")
        folder.endPiece(&output)
        output.append(" ")
        output.append(date: time)
        folder.endPiece(&output)
        output.append("\r\n")
    }

    /// Appends a name from a peer, replacing each character that is not valid in a domain or an IP address with `_`.
    private func appendSanitizedName(_ name: [UInt8], to output: inout TextSink) {
        if name.isEmpty { return output.append("unknown") }
        for byte in name { output.append(ReceivedField.isHostNameByte(byte) ? byte : 0x5f) }
    }

    /// A letter, a digit, or one of `-._:[]`.
    @inline(__always)
    private static func isHostNameByte(_ byte: UInt8) -> Bool {
        isLetter(byte) || isDigit(byte) || byte == 0x2d || byte == 0x2e || byte == 0x5f || byte == 0x3a || byte == 0x5b
            || byte == 0x5d
    }
}

extension TextSink {
    fileprivate mutating func append(_ id: ULID) {
        withUnsafeTemporaryAllocation(byteCount: ULID.textSize, alignment: 1) { text in
            guard let start = text.assumingMemoryBound(to: UInt8.self).baseAddress else { return }
            id.write(to: start)
            append(UnsafeRawBufferPointer(text))
        }
    }
}

/// Breaks a header field between its pieces, so that no line exceeds 78 characters where that is possible (RFC 5322
/// §2.1.1). Each piece but the first begins with the space that makes a continuation line.
private struct FieldFolder {
    private var lineStart = 0
    private var pieceStart = 0

    mutating func endPiece(_ output: inout TextSink) {
        if output.count - lineStart > 78, pieceStart > lineStart {
            output.breakLine(at: pieceStart)
            lineStart = pieceStart + 2
        }
        pieceStart = output.count
    }
}
