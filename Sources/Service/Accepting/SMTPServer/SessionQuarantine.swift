internal import Crashes
internal import Primitives
internal import SMTP

/// Identifies the current SMTP transaction in the crash record, and rejects the retry of one that crashed a node.
///
/// A submission is identified by the client's address, the transaction's commands so far and, once the message is complete,
/// its size. The content is left out, because many clients retry with a new `Date` and `Message-ID`.
struct SessionQuarantine {
    let activityScope: ActivityScope
    private let quarantine: QuarantinedItems
    private var digest: ItemDigest

    init(client: String, _ quarantine: QuarantinedItems) {
        (activityScope, digest) = (ActivityScope(clientNameBuffer: client), ItemDigest(clientChecksum: client))
        self.quarantine = quarantine
    }

    /// Switches to the real client's address, after a proxy has sent it with XCLIENT.
    mutating func setClientAddress(_ client: String) {
        activityScope.setClientName(client)
        digest = ItemDigest(clientChecksum: client)
    }

    /// Adds a command to the digest. Returns the rejection if the transaction so far is quarantined, and otherwise nil.
    mutating func refusal(of line: UnsafeRawBufferPointer, in session: borrowing ServerSession) -> Reply? {
        if session.isIdle { digest.reset() }
        // The digest is shown as the quarantine id, so keep passwords out of it. AUTH is the only command that begins with A.
        let isSecret = session.isAuthenticating || line.first.map { $0 & 0xdf } == UInt8(ascii: "A")
        if isSecret { digest.add(length: UInt64(line.count)) } else { digest.add(line) }
        return refusal(421, "commands")
    }

    mutating func refusal(ofMessageWithSize size: UInt64) -> Reply? {
        digest.add(length: size)
        return refusal(451, "acceptance")
    }

    private func refusal(_ code: Int, _ stage: StaticString) -> Reply? {
        let id = digest.id
        activityScope.activity = Activity(.submission, id, stage)
        guard quarantine.contains(id) else { return nil }
        return Reply(code, 4, 3, 0, "An identical submission crashed a node and is quarantined as \(id)")
    }
}
