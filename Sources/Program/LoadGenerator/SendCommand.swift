package import EventLoop

/// `baton send`: a test client and load generator that records each result.
package enum SendCommand {
    package static func run(_ options: SendOptions) throws -> Int32 {
        let log = try options.logPath.map { try MessageLog(path: $0, header: SendRun.logHeader) }
        let run = SendRun(options, messageLog: log)
        run.run()
        let seconds = run.elapsed
        printLine(
            options.printsJSON
                ? run.statistics.json(options, seconds: seconds) : run.statistics.text(options, seconds: seconds))
        if run.statistics.acceptedCount == 0, run.statistics.unansweredCount == 0,
            run.statistics.rejectionsByCode.isEmpty
        {
            return 3
        }
        return run.statistics.unsentCount == 0 && run.statistics.unansweredCount == 0
            && run.statistics.failureReason.isEmpty
            ? 0 : 1
    }
}

package struct SendOptions {
    package enum Pipelining: String { case off, envelope, ahead }
    package enum TLS { case off, implicit(TLSClientContext), starttls(TLSClientContext) }

    let servers: [SocketAddress]
    package var messageCount = 1
    /// The duration of `--for`, in nanoseconds.
    package var durationNanoseconds: Int64?
    package var firstMessageNumber = 1
    package var sessionCount = 1
    package var messageSize = 4096
    package var messagesPerSecond: Double?
    package var from = "sender%n@example.com"
    package var to = ["recipient%n@example.net"]
    package var messagesPerSession: Int?
    package var seed: UInt64 = 1
    /// The default comes from the start time, so that the sink can tell two runs' messages apart.
    package var runName = String(NanosecondClock.wall() / 1_000_000, radix: 36)
    package var timeoutNanoseconds: Int64 = 60_000_000_000
    package var giveUpAfterNanoseconds: Int64 = 60_000_000_000
    package var helo = "send.invalid"
    /// The response of AUTH PLAIN, in base64; nil for no login.
    package var authPlainResponse: String?
    package var pipelining = Pipelining.envelope
    package var tls = TLS.off
    package var shouldRetry = false
    package var resendsUnanswered = false
    package var logPath: String?
    package var printsJSON = false

    package init(servers: [String]) throws {
        self.servers = try (servers.isEmpty ? ["127.0.0.1:2525"] : servers).map {
            try SocketAddress(lookingUp: $0, option: "server")
        }
    }
}
