internal import EventLoop
internal import FoundationEssentials
internal import Glibc
internal import Platform
internal import Primitives

/// `baton send`: a test client and load generator that records each result.
package enum SendCommand {
    package static func run(_ arguments: [String]) async -> Int32 {
        var given = OptionReader(arguments, known: optionNames, flags: flags)
        if given.has("help") {
            printLine(help)
            return 0
        }
        let options = SendOptions(&given)
        if let problem = given.firstError {
            printLine("baton send: \(problem) (see baton send --help)", to: 2)
            return 2
        }
        var messageLog: MessageLog?
        if let path = given.text("book") {
            messageLog = MessageLog(path: path, header: SendRun.logHeader)
            guard messageLog != nil else {
                printLine("baton send: cannot write \(path): \(BufferedSocket.errorDescription(of: errno))", to: 2)
                return 2
            }
        }
        let run = SendRun(options, messageLog: messageLog)
        run.run()
        let seconds = run.elapsed
        printLine(
            given.has("json")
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

    private static let flags: Set<String> = ["help", "json", "retry", "resend-unanswered", "tls", "starttls"]
    private static let optionNames: Set<String> = [
        "server", "count", "for", "first", "sessions", "size", "rate", "from", "to", "messages-per-session", "seed",
        "run", "book", "timeout", "give-up", "helo", "pipelining", "user", "password-file",
    ]

    package static let help = """
        baton send: sends numbered test mail and records what was accepted

          baton send --server 127.0.0.1:2525 --count 10000 --sessions 50 --size 4KiB

          --server HOST:PORT         the server (default 127.0.0.1:2525); repeat it to use several in turn
          --count N                  the number of messages (default 1)
          --for 60s                  sends for this long instead of a fixed number of messages
          --sessions S               the number of concurrent connections (default 1)
          --size 4KiB                the size of each message (default 4KiB)
          --rate 200/s               the maximum rate (default: as fast as the server replies)
          --from, --to ADDRESS       sender and recipient; %n is the message number; --to may be repeated
          --messages-per-session N   reconnects after this many messages (default: no limit)
          --seed N                   the random seed for message bodies (default 1)
          --run NAME                 the name of this run, used as RUN in each message's header (see below)
          --first N                  the first message number (default 1)
          --book FILE                appends a CSV line per message sent: its number, the server's queue
                                     ID, the outcome, start and end times, and a checksum of the content
          --retry                    resends after a 4xx reply or a lost connection, until accepted
          --resend-unanswered        also resends if the final dot got no reply, which may cause duplicates
          --timeout 60s              how long to wait for a reply
          --give-up 60s              how long to continue while no message is accepted
          --pipelining HOW           'off'; 'envelope' sends MAIL, RCPT and DATA together (default);
                                     'ahead' also sends the next envelope right after the final dot
          --tls                      uses implicit TLS, as on port 465; the certificate is not verified
          --starttls                 uses STARTTLS, as on port 587; the certificate is not verified
          --user NAME                logs in by AUTH PLAIN; a Baton server also requires TLS, unless its
                                     authenticationWithoutTls setting is true
          --password-file FILE       the file that contains the user's password
          --helo NAME                the name to send in EHLO
          --json                     prints the statistics as JSON

        Each message begins with the header 'X-Baton-Number: RUN-NUMBER'. The checksum that --book records
        (column 'digest', also in 'baton sink') covers the message from that header to its end.
        Exit status: 0 all messages accepted, 1 some not accepted, 2 usage error, 3 no server responded.
        """
}

struct SendOptions {
    enum Pipelining: String { case off, envelope, ahead }
    enum TLS { case off, implicit(TLSClientContext), starttls(TLSClientContext) }

    var servers: [SocketAddress] = []
    var messageCount: Int
    /// The duration of `--for`, in nanoseconds.
    var durationNanoseconds: Int64?
    var firstMessageNumber: Int
    var sessionCount: Int
    var messageSize: Int
    var messagesPerSecond: Double?
    var from: String
    var to: [String]
    var messagesPerSession: Int?
    var seed: UInt64
    var runName: String
    var timeoutNanoseconds: Int64
    var giveUpAfterNanoseconds: Int64
    var helo: String
    /// The response of AUTH PLAIN, in base64; nil for no login.
    var authPlainResponse: String?
    var pipelining: Pipelining
    var tls = TLS.off
    var shouldRetry: Bool
    var resendsUnanswered: Bool

    init(_ given: inout OptionReader) {
        let limit = given.duration("for")
        self.durationNanoseconds = limit.map(\.nanoseconds)
        messageCount = given.integer("count", default: limit == nil ? 1 : .max, atLeast: 1)
        firstMessageNumber = given.integer("first", default: 1, atMost: 1_000_000_000_000_000_000)
        sessionCount = min(given.integer("sessions", default: 1, atLeast: 1, atMost: 1_000_000), messageCount)
        messageSize = given.size("size", default: 4096)
        messagesPerSecond = given.ratePerSecond("rate")
        from = given.text("from") ?? "sender%n@example.com"
        to = given.has("to") ? given.texts("to") : ["recipient%n@example.net"]
        messagesPerSession =
            given.has("messages-per-session") ? given.integer("messages-per-session", default: 1, atLeast: 1) : nil
        seed = UInt64(given.integer("seed", default: 1))
        // The default name comes from the start time, so that the sink can tell two runs' messages apart.
        runName = given.text("run") ?? String(NanosecondClock.wall() / 1_000_000, radix: 36)
        timeoutNanoseconds = (given.duration("timeout") ?? .seconds(60)).nanoseconds
        giveUpAfterNanoseconds = (given.duration("give-up") ?? .seconds(60)).nanoseconds
        helo = given.text("helo") ?? "send.invalid"
        pipelining = .envelope
        resendsUnanswered = given.has("resend-unanswered")
        shouldRetry = given.has("retry") || resendsUnanswered
        for text in given.has("server") ? given.texts("server") : ["127.0.0.1:2525"] {
            guard let address = SocketAddress(lookingUp: text) else {
                given.recordInvalidValue("server", text, "HOST:PORT with a known host")
                continue
            }
            servers.append(address)
        }
        if let user = given.text("user") {
            let file = given.text("password-file") ?? ""
            do throws(SecretFile.Refusal) {
                authPlainResponse = Data([0] + Array(user.utf8) + [0] + (try SecretFile.read(file)))
                    .base64EncodedString()
            } catch {
                given.recordInvalidValue("password-file", file, "a file with the password of \(user) (\(error))")
            }
        }
        given.allowOnlyOne("tls", "starttls")
        if given.has("tls") || given.has("starttls") {
            do throws(TLSConfigurationError) {
                let context = try TLSClientContext()
                tls = given.has("tls") ? .implicit(context) : .starttls(context)
            } catch {
                given.recordInvalidValue("tls", "", "a usable OpenSSL (\(error))")
            }
        }
        if let text = given.text("pipelining") {
            if let how = Pipelining(rawValue: text) {
                pipelining = how
            } else {
                given.recordInvalidValue("pipelining", text, "off, envelope or ahead")
            }
        }
        if runName.unicodeScalars.map(Character.init).contains(where: { !$0.isLetter && !$0.isNumber && $0 != "_" }) {
            given.recordInvalidValue("run", runName, "a name of letters, digits and _")
        }
    }
}
