internal import EventLoop
internal import MailHistory
internal import Primitives

/// One attempt at a large request without an idempotency key.
///
/// The journals recognise an unkeyed message only if it was accepted seconds before a failure, and such a request can take
/// longer. Its copies therefore get the run's token as their key. The token changes when a run is complete, so a retry adds only
/// the missing copies, and an identical request after a success sends them all again. The tokens are numbered entries of the
/// idempotency log, of which the last one counts.
struct BatchRun: Sendable {
    private(set) var token = ""
    private var number = 0
    private let name: String
    private let log: IdempotencyLog
    private let cluster: any SendingCluster

    /// - Parameter name: Identifies the API key and the request's content.
    init(_ name: String, _ log: IdempotencyLog, _ cluster: any SendingCluster) async {
        (self.name, self.log, self.cluster) = (name, log, cluster)
        while let entry = await cluster.findEntry(entryName(number)) { (token, number) = (entry.digest, number + 1) }
    }

    func complete() async { await record(String(UInt64.random(in: 0 ... .max)), at: number) }

    /// After `complete`: the client missed the response, so the next request continues this run.
    func reopen() async { await record(token, at: number + 1) }

    private func entryName(_ number: Int) -> String { hexadecimal(SHA256.hash(Array("run \(number)\n\(name)".utf8))) }

    private func record(_ token: String, at number: Int) async {
        let entry = RequestLog.Entry(name: entryName(number), digest: token, answer: "", at: Clock.wall())
        await log.add([entry])
        await cluster.replicate(entry)
    }
}
