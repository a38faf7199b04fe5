internal import CCrypto
package import Journal
package import SMTP

extension MessageFingerprint {
    /// The fingerprint of a message whose client supplied Message-ID and Date. Without those fields, two identical messages, such
    /// as two alarms, cannot be told from one message that was sent twice.
    ///
    /// - Parameters:
    ///   - size: The size in bytes, as the SIZE extension defines it.
    ///   - checksum: CRC-32C of the content in wire form, as the client sent it.
    package init(_ envelope: borrowing Envelope, messageID: [UInt8], size: UInt64, checksum: UInt32) {
        var input = FingerprintInput(envelope)
        input.add(messageID)
        input.add(size)
        input.add(UInt64(checksum))
        self = input.fingerprint(.content)
    }

    /// The fingerprint of a message with an idempotency key. Keys are scoped to the user.
    ///
    /// - Parameter subject: For SMTP mail, where another subject under the same key is another message.
    package init(_ envelope: borrowing Envelope, key: [UInt8], user: String, subject: [UInt8]? = nil) {
        var input = FingerprintInput(envelope)
        input.add(key)
        input.add(Array(user.utf8))
        self = input.fingerprint(.key)
        guard let subject else { return }
        input.add(subject)
        subjectHash = max(1, UInt32(truncatingIfNeeded: input.fingerprint(.key).low))
    }

    var withSubject: MessageFingerprint { MessageFingerprint(kind, high: high ^ UInt64(subjectHash), low: low) }
    /// The fingerprint as 0.5.0 computes it.
    var withoutSubject: MessageFingerprint { MessageFingerprint(kind, high: high, low: low) }
}

/// The input of the hash. Each part is prefixed with its length, so different parts never give the same bytes.
private struct FingerprintInput {
    private var bytes: [UInt8] = []

    init(_ envelope: borrowing Envelope) {
        bytes.reserveCapacity(256)
        add(UInt64(envelope.recipients.count))
        // Some clients send a copy to each recipient in a separate transaction. Those copies are distinct messages.
        for recipient in envelope.recipients { add(recipient.bytes) }
        add(envelope.reversePath?.bytes ?? [])
    }

    mutating func add(_ number: UInt64) { withUnsafeBytes(of: number.littleEndian) { bytes.append(contentsOf: $0) } }

    mutating func add(_ part: [UInt8]) {
        add(UInt64(part.count))
        bytes.append(contentsOf: part)
    }

    func fingerprint(_ kind: MessageFingerprint.Kind) -> MessageFingerprint {
        var hash = (UInt64(0), UInt64(0), UInt64(0), UInt64(0))
        withUnsafeMutableBytes(of: &hash) { hash in
            let isDone = baton_sha256(bytes, bytes.count, hash.bindMemory(to: UInt8.self).baseAddress)
            precondition(isDone == 1, "libcrypto has no SHA-256")
        }
        return MessageFingerprint(kind, high: hash.0, low: hash.1)
    }
}
