internal import Logging
internal import Platform
internal import Primitives
package import SMTP

/// Signs mail with DKIM, on its own threads, because a signature takes longer than everything else that a message needs.
///
/// Confined to the loop. Each session has at most one signature pending.
package final class DKIMSigner {
    /// The current DKIM keys. After a change, messages in flight keep the keys that they started with.
    package var keys = DomainKeys()
    /// The signing threads, one per core. They start when the first message is signed.
    private var threads: [WorkThread] = []
    private var nextThreadIndex = 0
    private let log: LogWriter

    init(log: LogWriter) { self.log = log }

    /// A digest for a new message; nil if no keys are configured.
    package var newDigest: DKIMSigningInput? { keys.isEmpty ? nil : DKIMSigningInput(keys) }

    /// Prepends the signatures to a message's prefix. Returns the prefix unchanged if the author's domain has no key.
    func prependingSignatures(_ prefix: [UInt8], _ digest: DKIMSigningInput, _ id: MessageID, at time: WallTime) async
        -> [UInt8]
    {
        if threads.isEmpty { threads = (0..<processorCount).map { _ in WorkThread("signer") } }
        nextThreadIndex = (nextThreadIndex + 1) % threads.count
        return await threads[nextThreadIndex].run { [log] in
            switch digest.end(behind: prefix) {
            case .signable(let message): return message.signatures(at: time) + prefix
            case .unsignable(let reason):
                log.log("unsigned", .warning, [.init("id", id.description), .init("reason", reason.description)])
            case .noKey: break
            }
            return prefix
        }
    }

    /// Call it after the loop has stopped.
    func stop() {
        for thread in threads { thread.stop() }
    }
}
