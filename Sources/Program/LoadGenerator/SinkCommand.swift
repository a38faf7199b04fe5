internal import CommandSupport
internal import EventLoop

/// `baton sink`: a test upstream with scripted replies that records each message.
package enum SinkCommand {
    private static let extensions = ["PIPELINING", "SIZE 104857600", "8BITMIME", "SMTPUTF8", "ENHANCEDSTATUSCODES"]

    package static func run(_ options: SinkOptions) throws {
        var replies = SinkReplies(seed: options.seed)
        for text in options.replyRules where !replies.addRule(text) {
            throw UsageError(
                "--reply: expected STAGE=CODE TEXT@PERCENT% with a stage of connect, ehlo, mail, rcpt, data or dot, got \(text)"
            )
        }
        replies.activationFile = options.activationFile
        let address = try SocketAddress(lookingUp: options.listen, option: "listen")
        let log = try options.logPath.map { try MessageLog(path: $0, header: SinkRun.logHeader) }
        let (descriptor, port, failure) = address.listen()
        if let failure { throw CommandFailure("cannot listen on \(options.listen): \(failure)", exitStatus: 2) }
        let omitted = options.omittedExtensions.map { $0.uppercased() }
        let run = SinkRun(
            replies: replies, replyDelay: options.replyDelay, ehloReply: extensions.filter { !omitted.contains($0) },
            messageLog: log, saveDirectory: options.saveDirectory, messageLimit: options.messageLimit)
        if !options.printsJSON {
            printLine("baton sink: listening on \(options.listen.split(atLast: ":")?.before ?? options.listen):\(port)")
        }
        run.run(listening: descriptor)
        printLine(options.printsJSON ? run.statistics.json : run.statistics.text)
    }
}

package struct SinkOptions {
    package var listen = "127.0.0.1:2555"
    package var replyRules: [String] = []
    /// If set, the rules apply only while this file exists.
    package var activationFile: String?
    package var seed: UInt64 = 1
    package var replyDelay = Duration.zero
    package var omittedExtensions: [String] = []
    package var messageLimit: Int?
    package var logPath: String?
    package var saveDirectory: String?
    package var printsJSON = false

    package init() {}
}
