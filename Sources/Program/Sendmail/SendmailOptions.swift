internal import CommandSupport
internal import Configuration
internal import Primitives
internal import SMTP

/// The options of `sendmail` that programs use, as getopt reads them: `-fann@example.com`, `-f ann@example.com`, `-ti`.
struct SendmailOptions: Equatable {
    enum Task: Equatable {
        case send, serveSMTP, flushSpool, listSpool, verifyRecipients, checkAliases
        case resend(String)
    }

    var task = Task.send
    /// The envelope sender. Nil means the calling user, and empty the null reverse-path.
    var sender: String?
    var senderFullName: String?
    /// `-t`: also reads recipients from the header.
    var readsRecipientsFromHeader = false
    /// `-i`: a line with a single dot does not end the message.
    var ignoresDots = false
    var recipients: [String] = []
    var dsnNotify: RecipientOptions.Notify?
    var dsnReturn: EnvelopeOptions.ReturnedContent?
    var envelopeID = ""
    var settingsFile = SendmailSettingsFile.defaultPath

    /// Options that take a value, in the same argument or the next.
    private static let optionsWithValue = Set("ABCFLNORVXbefhopr")
    /// Flags about queueing, error reporting and verbosity, which other MTAs ignore too.
    private static let ignoredFlags = Set("GIUmnv")

    init(_ words: [String]) throws(UsageError) {
        var rest = words[...]
        while let word = rest.popFirst() {
            guard word.hasPrefix("-"), word.count > 1 else {
                recipients.append(word)
                continue
            }
            if word == "--" { break }
            var letters = word.dropFirst()
            while let letter = letters.popFirst() {
                if letter == "q", letters.first == "I" {
                    guard let name = letters.count > 1 ? String(letters.dropFirst()) : rest.popFirst() else {
                        throw UsageError("-qI needs the name of a message; sendmail -bp lists them")
                    }
                    task = .resend(name)
                    letters = ""
                } else if letter == "q" {
                    // An interval, as in `-q30m`, is ignored: a systemd timer runs the queue.
                    task = .flushSpool
                    letters = ""
                } else if Self.optionsWithValue.contains(letter) {
                    guard let value = letters.isEmpty ? rest.popFirst() : String(letters) else {
                        throw UsageError("-\(letter) needs a value")
                    }
                    letters = ""
                    try apply(letter, value)
                } else {
                    try apply(letter)
                }
            }
        }
        recipients = (recipients + rest).flatMap { SendmailMessage.addresses(in: $0.utf8) }
    }

    private mutating func apply(_ letter: Character) throws(UsageError) {
        switch letter {
        case "t": readsRecipientsFromHeader = true
        case "i": ignoresDots = true
        default: guard Self.ignoredFlags.contains(letter) else { throw UsageError("unknown option -\(letter)") }
        }
    }

    private mutating func apply(_ letter: Character, _ value: String) throws(UsageError) {
        switch letter {
        case "f", "r": setSender(value)
        case "F": senderFullName = value
        case "C": settingsFile = value
        case "V": envelopeID = value
        case "o" where value == "i": ignoresDots = true
        case "N": dsnNotify = try Self.parseNotify(value)
        case "R":
            guard let what = ["full": EnvelopeOptions.ReturnedContent.whole, "hdrs": .header][value] else {
                throw UsageError("-R: expected full or hdrs, got \(value)")
            }
            dsnReturn = what
        case "b":
            guard
                let task = [
                    "m": Task.send, "s": .serveSMTP, "p": .listSpool, "v": .verifyRecipients, "i": .checkAliases,
                ][value]
            else {
                throw UsageError("-b\(value) is not supported; use -bm, -bs, -bp, -bv or -bi")
            }
            self.task = task
        default: break
        }
    }

    /// Accepts `a@b`, `<a@b>`, `Name <a@b>` and `<>`. The name is the default for `-F`.
    private mutating func setSender(_ value: String) {
        let bytes = Array(value.utf8)
        let bracket = bytes.lastIndex(of: UInt8(ascii: "<")) ?? 0
        sender = MailboxList.addresses(in: bytes[bracket...]).first ?? ""
        let name = bytes[..<bracket].split(whereSeparator: " \"".utf8.contains).joined(separator: [0x20])
        if senderFullName == nil, !Array(name).isEmpty { senderFullName = String(decoding: Array(name), as: UTF8.self) }
    }

    private static func parseNotify(_ value: String) throws(UsageError) -> RecipientOptions.Notify {
        var events: RecipientOptions.Notify = []
        let known = ["success": RecipientOptions.Notify.success, "failure": .failure, "delay": .delay]
        for word in value.lowercased().split(separator: ",") where value.lowercased() != "never" {
            guard let event = known[String(word)] else {
                throw UsageError(
                    "-N: expected never, or a comma-separated list of success, failure and delay, got \(value)")
            }
            events.insert(event)
        }
        return events
    }
}
