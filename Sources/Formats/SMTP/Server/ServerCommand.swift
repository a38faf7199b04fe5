internal import Primitives

/// One command line, parsed in place into its verb and argument (RFC 5321 §4.1.1).
struct ServerCommand {
    enum Verb {
        case ehlo, helo, mail, rcpt, data, bdat, rset, noop, vrfy, help, quit, startTLS, auth, xclient
        /// A command of RFC 5321, its predecessors or its extensions that this server does not implement.
        case notOffered
        /// An HTTP method: from a scanner, or from a browser that a web page has directed to this port.
        case http
        case unknown

        /// Whether the command is allowed before STARTTLS on a listener that requires TLS (RFC 3207 §4).
        var isAllowedBeforeTLS: Bool {
            switch self {
            case .ehlo, .startTLS, .noop, .quit: true
            default: false
            }
        }
    }

    /// The length limit for this command, without CRLF. The usual limit is 512 octets with CRLF (RFC 5321 §4.5.3.1.4), but
    /// extensions lengthen MAIL and RCPT, and AUTH has its own limit (RFC 4954 §4).
    private var maximumLength: Int {
        switch verb {
        case .mail, .rcpt: CommandLineScanner.maximumLength - 2
        case .auth: CommandLineScanner.maximumAuthenticationLength - 2
        default: 510
        }
    }

    let line: UnsafeRawBufferPointer
    let verb: Verb
    /// Where the argument begins, after one or more spaces; the end of the line when there is none.
    let argumentStart: Int
    /// The end of the line without trailing white space, which is tolerated (§4.1.1).
    let end: Int

    init(_ line: UnsafeRawBufferPointer) {
        var end = line.count
        while end > 0, isBlank(line[end - 1]) { end -= 1 }
        let text = UnsafeRawBufferPointer(rebasing: line[..<end])
        var word = 0
        while word < end, text[word] != 0x20 { word += 1 }
        var argument = word
        while argument < end, text[argument] == 0x20 { argument += 1 }
        self.line = text
        self.end = end
        self.argumentStart = argument
        verb = ServerCommand.verb(text, word)
    }

    var hasArgument: Bool { argumentStart < end }

    /// The rejection for a line that is invalid for any command; nil if there is none.
    var malformedLineReply: Reply? {
        // No command may contain a control character other than TAB. That includes CR and LF.
        if line.hasControlCharacter, line.contains(where: { $0 < 0x20 && $0 != 0x09 || $0 == 0x7f }) {
            return .malformedLine
        }
        if end > maximumLength { return .overlongLine }
        return nil
    }

    /// The argument, if it is one word of printable ASCII.
    var singleWordArgument: Range<Int>? {
        guard hasArgument else { return nil }
        for index in argumentStart..<end where line[index] <= 0x20 || line[index] >= 0x7f { return nil }
        return argumentStart..<end
    }

    /// The argument with `?` for spaces and non-ASCII bytes, which computer names may contain. Nil if there is none.
    var sanitizedHelloName: [UInt8]? {
        guard hasArgument else { return nil }
        return line[argumentStart..<end].prefix(Address.Limit.domain).map {
            $0 > 0x20 && $0 < 0x7f ? $0 : UInt8(ascii: "?")
        }
    }

    private static func verb(_ line: UnsafeRawBufferPointer, _ count: Int) -> Verb {
        func `is`(_ word: StaticString) -> Bool { count == word.utf8CodeUnitCount && hasWord(word, in: line, at: 0) }
        switch count {
        case 4:
            if `is`("RCPT") { return .rcpt }
            if `is`("MAIL") { return .mail }
            if `is`("DATA") { return .data }
            if `is`("BDAT") { return .bdat }
            if `is`("EHLO") { return .ehlo }
            if `is`("HELO") { return .helo }
            if `is`("QUIT") { return .quit }
            if `is`("RSET") { return .rset }
            if `is`("NOOP") { return .noop }
            if `is`("VRFY") { return .vrfy }
            if `is`("HELP") { return .help }
            if `is`("AUTH") { return .auth }
            if `is`("POST") || `is`("HEAD") { return .http }
            let known: [StaticString] = ["EXPN", "ETRN", "TURN", "SEND", "SOML", "SAML"]
            if known.contains(where: `is`) { return .notOffered }
        case 7: if `is`("XCLIENT") { return .xclient }
        case 8: if `is`("STARTTLS") { return .startTLS }
        default: break
        }
        // Even a malformed BDAT is followed by content, which must not be read as commands.
        if hasWord("BDAT", in: line, at: 0) { return .bdat }
        let web: [StaticString] = ["GET", "PUT", "DELETE", "OPTIONS", "CONNECT", "TRACE", "PATCH"]
        return web.contains(where: `is`) ? .http : .unknown
    }
}

// MARK: MAIL and RCPT

extension ServerCommand {
    struct Refused: Error {
        var reply: Reply
        /// False for a rejection by a limit, which does not count as a client error.
        var isClientError = true
    }

    /// `MAIL FROM:<reverse-path>` with the parameters of `MailParameter`.
    func parseMail(_ policy: ServerPolicy, isTLS: Bool) -> Result<Envelope, Refused> {
        guard hasWord("FROM:", in: line, at: argumentStart) else { return refused(.mailSyntax) }
        var path = PathScanner(line: line, from: indexAfterSpaces(argumentStart + 5), isLenient: policy.mayRelay)
        var mailbox: PathScanner.Mailbox?
        do throws(PathError) {
            if case .mailbox(let found) = try path.scanCommandPath() { mailbox = found }
        } catch {
            return refused(.malformedSender(error))
        }
        let repairs = policy.mayRelay && policy.malformed == .repair
        let domain = repairs && policy.defaultAddressDomain.isEmpty ? policy.hostname : policy.defaultAddressDomain
        let sender = mailbox.map { Address($0, in: line).qualified(by: domain) }
        // `<postmaster>` without a domain is valid only as a recipient, not as a sender (RFC 5321 §4.1.1.3).
        if let sender, !sender.hasDomain {
            return refused(policy.mayRelay ? .senderNeedsDomain : .malformedSender(.missingDomain))
        }
        var envelope = Envelope(reversePath: sender)
        if path.position < end {
            var reader = MailParameterReader(
                ParameterScanner(line: line, position: path.position), policy, isTLS: isTLS)
            if let refusal = reader.read(into: &envelope) { return refused(refusal) }
        }
        if mailbox?.isInternationalized == true, !envelope.smtputf8, !repairs { return refused(.needsSMTPUTF8) }
        if let size = envelope.declaredSize, size > policy.maximumMessageSize {
            return .failure(
                Refused(reply: .messageTooBig(limit: policy.maximumMessageSize), isClientError: false))
        }
        return .success(envelope)
    }

    struct RecipientCommand {
        var address: Address
        var options: RecipientOptions
    }

    /// `RCPT TO:<forward-path>` with the parameters of DSN.
    func parseRecipient(_ policy: ServerPolicy, mayRelay: Bool, smtputf8: Bool) -> Result<RecipientCommand, Refused> {
        guard hasWord("TO:", in: line, at: argumentStart) else { return refused(.recipientSyntax) }
        var path = PathScanner(line: line, from: indexAfterSpaces(argumentStart + 3), isLenient: mayRelay)
        let found: PathScanner.Path
        do throws(PathError) { found = try path.scanCommandPath() } catch { return refused(.malformedRecipient(error)) }
        guard case .mailbox(let mailbox) = found else { return refused(.malformedRecipient(.nullPath)) }
        var options = RecipientOptions()
        if path.position < end {
            switch RecipientOptions.read(ParameterScanner(line: line, position: path.position)) {
            case .success(let read) where read == options || policy.offersDSN: options = read
            case .success: return refused(.unknownParameter)
            case .failure(let refused): return .failure(refused)
            }
        }
        if mailbox.isInternationalized, !smtputf8, !mayRelay || policy.malformed == .reject {
            return refused(.needsSMTPUTF8)
        }
        var address = Address(mailbox, in: line)
        if !address.hasDomain, !address.isBarePostmaster {
            address = address.qualified(by: policy.defaultAddressDomain)
            if !address.hasDomain { return refused(.recipientNeedsDomain) }
        }
        return .success(RecipientCommand(address: address, options: options))
    }

    private func refused<Value>(_ reply: Reply) -> Result<Value, Refused> { .failure(Refused(reply: reply)) }

    /// Skips spaces after the colon in MAIL and RCPT. They are forbidden (§4.1.1.2), but so common that all servers accept them.
    private func indexAfterSpaces(_ position: Int) -> Int {
        var position = position
        while position < end, line[position] == 0x20 { position += 1 }
        return position
    }
}

extension Address {
    /// Appends `domain` to an address that has none: `ann` becomes `ann@example.com`. An empty `domain` changes nothing.
    fileprivate func qualified(by domain: [UInt8]) -> Address {
        guard !hasDomain, !domain.isEmpty else { return self }
        return Address(parsed: bytes + [0x40] + domain)
    }
}
