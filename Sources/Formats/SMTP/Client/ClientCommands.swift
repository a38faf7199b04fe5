internal import Primitives

/// Serializes a client's commands. `TransactionRequest.refusal` has checked every byte of the addresses, so that no
/// address can inject a command.
extension [UInt8] {
    mutating func append(text: StaticString) {
        append(contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    mutating func append(mail request: TransactionRequest, _ offers: Capabilities) {
        // Also reserves room for the commands that usually follow.
        append(atMost: (request.reversePath?.bytes.count ?? 0) + 160) { command in
            command.append("MAIL FROM:<")
            if let path = request.reversePath { command.append(path.bytes) }
            command.append(0x3e)
            if offers.supportsSize, let size = request.size {
                command.append(" SIZE=")
                command.append(decimal: size)
            }
            if request.body == .eightBit, offers.eightBitMIME { command.append(" BODY=8BITMIME") }
            if request.needsSMTPUTF8, offers.smtputf8 { command.append(" SMTPUTF8") }
        }
        if !request.options.isEmpty { append(request.options, offers) }
        append(text: "\r\n")
    }

    private mutating func append(_ options: EnvelopeOptions, _ offers: Capabilities) {
        if offers.dsn {
            switch options.returnedContent {
            case .whole: append(text: " RET=FULL")
            case .header: append(text: " RET=HDRS")
            case nil: break
            }
            if !options.envelopeID.isEmpty {
                append(text: " ENVID=")
                append(contentsOf: options.envelopeID)
            }
        }
        if options.tls == .required, offers.requireTLS { append(text: " REQUIRETLS") }
        if let priority = options.priority, offers.supportsPriority {
            append(text: priority < 0 ? " MT-PRIORITY=-" : " MT-PRIORITY=")
            append(decimal: UInt64(priority.magnitude))
        }
    }

    mutating func append(recipient index: Int, of request: TransactionRequest, _ offers: Capabilities) {
        append(atMost: request.recipients[index].bytes.count + 10) { command in
            command.append("RCPT TO:<")
            command.append(request.recipients[index].bytes)
            command.append(0x3e)
        }
        if offers.dsn, index < request.options.recipients.count {
            append(request.options.recipients[index], offers)
        }
        append(text: "\r\n")
    }

    private mutating func append(_ options: RecipientOptions, _ offers: Capabilities) {
        if let notify = options.notify {
            append(text: " NOTIFY=")
            append(contentsOf: notify.keywords.joined(separator: ",").utf8)
        }
        guard !options.originalRecipient.isEmpty else { return }
        append(text: " ORCPT=")
        if offers.smtputf8 || options.originalRecipient.allSatisfy({ $0 < 0x80 }) {
            append(contentsOf: options.originalRecipient)
        } else {
            // Keeps the `utf-8;` prefix, and escapes the address to ASCII (RFC 6533 §3).
            let address = options.originalRecipient.dropFirst(6)
            append(contentsOf: options.originalRecipient.prefix(6))
            append(contentsOf: UniText.encode(UniText.decode(address) ?? Array(address)))
        }
    }

    mutating func append(decimal value: UInt64) {
        var divisor: UInt64 = 1
        while value / divisor >= 10 { divisor *= 10 }
        while divisor > 0 {
            append(0x30 + UInt8(value / divisor % 10))
            divisor /= 10
        }
    }
}

extension RecipientOptions.Notify {
    fileprivate var keywords: [String] {
        if isEmpty { return ["NEVER"] }
        let events: [(event: Self, word: String)] = [
            (.success, "SUCCESS"), (.failure, "FAILURE"), (.delay, "DELAY"),
        ]
        return events.filter { contains($0.event) }.map(\.word)
    }
}

extension TransactionRequest {
    /// Whether the content must be converted for a server with these extensions (RFC 6152 §3, RFC 6531 §3.2).
    package func needsSevenBit(for offers: Capabilities) -> Bool {
        body == .eightBit && (!offers.eightBitMIME || (smtputf8 && !offers.smtputf8))
    }

    /// Adapts the request to a server that lacks 8BITMIME or SMTPUTF8. The caller converts the content.
    package mutating func downgrade(for offers: Capabilities) {
        // The size after conversion is not known in advance.
        if needsSevenBit(for: offers) { (body, size) = (.sevenBit, nil) }
        guard !offers.smtputf8, needsSMTPUTF8 else { return }
        reversePath = reversePath?.withASCIIDomain
        recipients = recipients.map(\.withASCIIDomain)
    }

    var needsSMTPUTF8: Bool {
        (smtputf8 && body == .eightBit) || reversePath?.isInternationalized == true
            || recipients.contains { $0.isInternationalized }
    }

    /// The rejection if this request cannot be sent to a server with these extensions. It is a last safeguard: normally
    /// the caller has already chosen a suitable upstream by its `Capabilities`.
    func refusal(_ offers: Capabilities) -> Reply? {
        if reversePath?.isFitForCommand == false || !recipients.allSatisfy({ $0.isFitForCommand }) {
            return Reply(553, 5, 1, 3, "An address in this message cannot be represented in an SMTP command")
        }
        if body == .eightBit, !offers.eightBitMIME {
            return Reply(554, 5, 6, 3, "The message is 8-bit and the next server doesn't offer 8BITMIME")
        }
        if !offers.smtputf8, needsSMTPUTF8 {
            return Reply(554, 5, 6, 7, "The message needs SMTPUTF8 and the next server doesn't offer it")
        }
        return nil
    }
}

extension Address {
    /// Whether the address has no control byte and fits into a command line. RFC 5321 §4.5.3.1 allows only 256 octets, but a longer
    /// address that Baton accepted is still relayed.
    fileprivate var isFitForCommand: Bool {
        !bytes.isEmpty && bytes.count <= 900 && !bytes.withUnsafeBytes { $0.hasControlCharacter }
    }
}

/// Turns dot-stuffed content into BDAT chunks: the command with the size, then that many octets (RFC 3030 §2).
package struct ChunkWriter: Sendable {
    /// The number of chunks produced so far.
    package private(set) var chunkCount = 0
    private var unstuffer = DotUnstuffer()

    package init() {}

    /// Returns the BDAT chunk for the next piece of content. A piece that is only a stuffing dot produces no chunk, because some
    /// servers reject empty chunks.
    package mutating func chunk(_ stuffed: ArraySlice<UInt8>) -> [UInt8] {
        var content: [UInt8] = []
        content.reserveCapacity(stuffed.count)
        stuffed.withUnsafeBytes { unstuffer.append($0, to: &content) }
        if content.isEmpty { return [] }
        chunkCount += 1
        var chunk: [UInt8] = []
        chunk.reserveCapacity(content.count + 32)
        chunk.append(text: "BDAT ")
        chunk.append(decimal: UInt64(content.count))
        chunk.append(text: "\r\n")
        chunk.append(contentsOf: content)
        return chunk
    }
}
