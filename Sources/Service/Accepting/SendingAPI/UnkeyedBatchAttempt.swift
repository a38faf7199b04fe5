internal import EventLoop
internal import MailHistory
internal import Primitives

/// One attempt at a large request without an idempotency key.
///
/// The journals deduplicate a message without a key only if it was accepted seconds before a failure, and a large request can take
/// longer. So the request's copies use the run's token as their idempotency key. The token changes when a run completes: a retry
/// adds only the missing copies, but an identical request after a success sends them all again. Tokens are stored as numbered
/// entries of the idempotency log, and the last entry is current.
struct UnkeyedBatchAttempt: Sendable {
    private(set) var idempotencyToken = ""
    private var nextEntryNumber = 0
    private let requestIdentity: String
    private let log: IdempotencyLog
    private let cluster: any SendingCluster

    /// - Parameter name: Identifies the API key and the request's content.
    init(_ name: String, _ log: IdempotencyLog, _ cluster: any SendingCluster) async {
        (self.requestIdentity, self.log, self.cluster) = (name, log, cluster)
        while let entry = await cluster.findStoredResponse(entryName(nextEntryNumber)) {
            (idempotencyToken, nextEntryNumber) = (entry.digest, nextEntryNumber + 1)
        }
    }

    func complete() async { await record(String(UInt64.random(in: 0 ... .max)), at: nextEntryNumber) }

    /// Undoes `complete` when the client missed the response, so that the next request continues this run.
    func reopen() async { await record(idempotencyToken, at: nextEntryNumber + 1) }

    private func entryName(_ number: Int) -> String {
        hexadecimal(SHA256.hash(Array("run \(number)\n\(requestIdentity)".utf8)))
    }

    private func record(_ token: String, at number: Int) async {
        let entry = StoredResponse(name: entryName(number), digest: token, answer: "", at: Clock.wall())
        log.add(entry)
        await cluster.replicate(entry)
    }
}
