internal import EventLoop
internal import FoundationEssentials
internal import LoadGenerator
internal import Platform
internal import Primitives

let loadGeneratorCommands = [
    CommandSpec(
        ["send"], "sends test mail or load, and records what was accepted",
        options: [
            OptionSpec("server", "HOST:PORT", "the server (default 127.0.0.1:2525); repeat it to use several in turn"),
            OptionSpec("count", "N", "the number of messages (default 1)"),
            OptionSpec("for", "60s", "sends for this long instead of a fixed number of messages"),
            OptionSpec("sessions", "N", "the number of concurrent connections (default 1)"),
            OptionSpec("size", "4KiB", "the size of each message (default 4KiB)"),
            OptionSpec("rate", "200/s", "the maximum rate (default: as fast as the server replies)"),
            OptionSpec("from", "ADDRESS", "the sender; %n is the message number"),
            OptionSpec("to", "ADDRESS", "a recipient; %n is the message number; may be repeated"),
            OptionSpec("messages-per-session", "N", "reconnects after this many messages (default: no limit)"),
            OptionSpec("seed", "N", "the random seed for message bodies (default 1)"),
            OptionSpec("run", "NAME", "the name of this run, used as RUN in each message's header"),
            OptionSpec("first", "N", "the first message number (default 1)"),
            OptionSpec("book", "FILE", "appends a CSV line for each message"),
            OptionSpec("retry", nil, "resends after a 4xx reply or a lost connection, until accepted"),
            OptionSpec(
                "resend-unanswered", nil, "also resends if the final dot got no reply, which may cause duplicates"),
            OptionSpec("timeout", "60s", "how long to wait for a reply"),
            OptionSpec("give-up", "60s", "how long to go on while nothing is accepted; at least --timeout"),
            OptionSpec("pipelining", "HOW", "off, envelope (default) or ahead"),
            OptionSpec("tls", nil, "uses implicit TLS, as on port 465; the certificate is not verified"),
            OptionSpec("starttls", nil, "uses STARTTLS, as on port 587; the certificate is not verified"),
            OptionSpec("user", "NAME", "logs in by AUTH PLAIN"),
            OptionSpec("password-file", "FILE", "the file that contains the user's password"),
            OptionSpec("helo", "NAME", "the name to send in EHLO"),
            OptionSpec("json", nil, "prints the statistics as JSON"),
        ], examples: ["baton send --server 127.0.0.1:2525 --count 1000 --sessions 10"]
    ) { try SendCommand.run(SendOptions($0)) },
    CommandSpec(
        ["sink"], "runs a test upstream with scripted replies",
        options: [
            OptionSpec(
                "listen", "HOST:PORT", "the address (default 127.0.0.1:2555); port 0 picks a free port and prints it"),
            OptionSpec(
                "reply", "STAGE=ANSWER", "overrides the reply at a stage: connect, ehlo, mail, rcpt, data or dot"),
            OptionSpec("reply-while", "FILE", "applies the --reply rules only while this file exists"),
            OptionSpec("delay", "50ms", "waits this long before each reply"),
            OptionSpec("count", "N", "exits after N messages"),
            OptionSpec("book", "FILE", "appends a CSV line for each message"),
            OptionSpec("keep", "DIRECTORY", "writes each message to this directory as N.eml"),
            OptionSpec(
                "without", "EXTENSION", "does not advertise PIPELINING, 8BITMIME, SMTPUTF8 or ENHANCEDSTATUSCODES"),
            OptionSpec("seed", "N", "the random seed for --reply percentages (default 1)"),
            OptionSpec("json", nil, "prints the statistics as JSON"),
        ], examples: ["baton sink --listen 127.0.0.1:2600 --reply 'rcpt=450 4.7.1@20%'"]
    ) { arguments in
        try SinkCommand.run(SinkOptions(arguments))
        return 0
    },
]

extension SendOptions {
    init(_ given: Arguments) throws {
        _ = try given.positionals(0...0, "no arguments")
        try self.init(servers: given.texts("server"))
        try readLoad(given)
        try readContent(given)
        try readSession(given)
        resendsUnanswered = given.has("resend-unanswered")
        shouldRetry = given.has("retry") || resendsUnanswered
        (logPath, printsJSON) = (given.text("book"), given.has("json"))
    }

    private mutating func readLoad(_ given: Arguments) throws {
        durationNanoseconds = try given.boundedDuration("for")?.nanoseconds
        messageCount = try given.integer("count", in: 1...Int.max) ?? (given.has("for") ? .max : messageCount)
        sessionCount = min(try given.integer("sessions", in: 1...1_000_000) ?? sessionCount, messageCount)
        messagesPerSession = try given.integer("messages-per-session", in: 1...Int.max)
        messagesPerSecond = try given.value("rate", expected: "a rate such as 200/s") {
            Rate(text: $0.contains("/") ? $0 : $0 + "/s")?.perSecond
        }
        giveUpAfterNanoseconds = try given.boundedDuration("give-up")?.nanoseconds ?? giveUpAfterNanoseconds
    }

    private mutating func readContent(_ given: Arguments) throws {
        firstMessageNumber = try given.integer("first", in: 0...1_000_000_000_000_000_000) ?? firstMessageNumber
        let size = try given.value("size", expected: "a size such as 4KiB") { text in
            ByteCount(text: text).flatMap { UInt32(exactly: $0.bytes) }
        }
        messageSize = size.map { Int($0) } ?? messageSize
        from = given.text("from") ?? from
        if given.has("to") { to = given.texts("to") }
        seed = try given.integer("seed", in: 0...Int.max).map { UInt64($0) } ?? seed
        let name = try given.value("run", expected: "a name of letters, digits and _") { text in
            text.unicodeScalars.map(Character.init).allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" } ? text : nil
        }
        runName = name ?? runName
    }

    private mutating func readSession(_ given: Arguments) throws {
        helo = given.text("helo") ?? helo
        timeoutNanoseconds = try given.boundedDuration("timeout")?.nanoseconds ?? timeoutNanoseconds
        pipelining = try given.value("pipelining", expected: "off, envelope or ahead", Pipelining.init) ?? pipelining
        guard !given.has("tls") || !given.has("starttls") else {
            throw UsageError("--tls and --starttls exclude each other")
        }
        if given.has("tls") { tls = .implicit(try TLSClientContext()) }
        if given.has("starttls") { tls = .starttls(try TLSClientContext()) }
        guard let user = given.text("user") else { return }
        guard let file = given.text("password-file") else { throw UsageError("--user requires --password-file") }
        do throws(SecretFile.Refusal) {
            authPlainResponse = Data([0] + Array(user.utf8) + [0] + (try SecretFile.read(file))).base64EncodedString()
        } catch {
            throw UsageError("--password-file: expected a file with the password of \(user), got \(file) (\(error))")
        }
    }
}

extension SinkOptions {
    init(_ given: Arguments) throws {
        _ = try given.positionals(0...0, "no arguments")
        self.init()
        listen = given.text("listen") ?? listen
        (replyRules, activationFile) = (given.texts("reply"), given.text("reply-while"))
        seed = try given.integer("seed", in: 0...Int.max).map { UInt64($0) } ?? seed
        replyDelay = try given.boundedDuration("delay") ?? replyDelay
        omittedExtensions = given.texts("without")
        messageLimit = try given.integer("count", in: 1...Int.max)
        (logPath, saveDirectory, printsJSON) = (given.text("book"), given.text("keep"), given.has("json"))
    }
}

extension Arguments {
    /// The load generator adds durations to times in nanoseconds, which must not overflow.
    fileprivate func boundedDuration(_ name: String) throws(UsageError) -> Duration? {
        try value(name, expected: "a duration such as 50ms, up to 365d") { text in
            Duration(text: text).flatMap { $0 <= .days(365) ? $0 : nil }
        }
    }
}
