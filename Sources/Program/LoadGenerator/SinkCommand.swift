internal import EventLoop
internal import Glibc

/// `baton sink`: a test upstream with scripted replies that records each message.
package enum SinkCommand {
    package static func run(_ arguments: [String]) async -> Int32 {
        var given = OptionReader(arguments, known: optionNames, flags: ["help", "json"])
        if given.has("help") {
            printLine(help)
            return 0
        }
        var replies = SinkReplies(seed: UInt64(given.integer("seed", default: 1)))
        for text in given.texts("reply") where !replies.addRule(text) {
            given.recordInvalidValue(
                "reply", text, "STAGE=CODE TEXT@PERCENT% with a stage of connect, ehlo, mail, rcpt, data, dot")
        }
        replies.activationFile = given.text("reply-while")
        let without = Set(given.texts("without").map { $0.uppercased() })
        let delay = given.duration("delay") ?? .zero
        let limit = given.has("count") ? given.integer("count", default: 1, atLeast: 1) : nil
        let text = given.text("listen") ?? "127.0.0.1:2555"
        let address = SocketAddress(lookingUp: text)
        if address == nil { given.recordInvalidValue("listen", text, "HOST:PORT with a known host") }
        guard let address, given.firstError == nil else {
            printLine("baton sink: \(given.firstError ?? "") (see baton sink --help)", to: 2)
            return 2
        }
        var messageLog: MessageLog?
        if let path = given.text("book") {
            messageLog = MessageLog(path: path, header: SinkRun.logHeader)
            guard messageLog != nil else {
                printLine("baton sink: cannot write \(path): \(BufferedSocket.errorDescription(of: errno))", to: 2)
                return 2
            }
        }
        let (descriptor, port, failure) = address.listen()
        if let failure {
            printLine("baton sink: cannot listen on \(text): \(failure)", to: 2)
            return 2
        }
        let run = SinkRun(
            replies: replies, replyDelay: delay, ehloReply: extensions.filter { !without.contains($0) },
            messageLog: messageLog,
            saveDirectory: given.text("keep"), messageLimit: limit)
        if !given.has("json") {
            printLine("baton sink: listening on \(text.split(atLast: ":")?.before ?? text):\(port)")
        }
        run.run(listening: descriptor)
        printLine(given.has("json") ? run.statistics.json : run.statistics.text)
        return 0
    }

    private static let optionNames: Set<String> = [
        "listen", "reply", "reply-while", "delay", "count", "book", "keep", "without", "seed",
    ]
    private static let extensions = ["PIPELINING", "SIZE 104857600", "8BITMIME", "SMTPUTF8", "ENHANCEDSTATUSCODES"]

    package static let help = """
        baton sink: runs a test upstream that accepts all mail unless you script other replies

          baton sink --listen 127.0.0.1:2555 --reply 'rcpt=450 4.7.1 later@20%' --delay 50ms

          --listen HOST:PORT   the address (default 127.0.0.1:2555); port 0 picks a free port and prints it
          --reply STAGE=ANSWER overrides the reply at a stage: connect, ehlo, mail, rcpt, data or dot.
                               ANSWER is an SMTP reply, 'drop', 'silence' or, for dot, 'lose' (accepts the
                               message, then disconnects). Append @20% to apply it in 20% of cases.
                               If the option is repeated, the first rule that triggers is used
          --reply-while FILE   applies the --reply rules only while this file exists
          --delay 50ms         waits this long before each reply
          --count N            exits after N messages
          --book FILE          appends a CSV line for each message: its number from 'baton send', arrival
                               time, sender, recipients, content checksum, size and connection number
          --keep DIRECTORY     writes each message to this directory as N.eml
          --without EXTENSION  does not advertise PIPELINING, 8BITMIME, SMTPUTF8 or ENHANCEDSTATUSCODES
          --seed N             the random seed for --reply percentages (default 1)
          --json               prints the statistics as JSON

        On SIGTERM the sink prints its statistics and exits with 0; on SIGUSR1 it prints them and continues.
        """
}
