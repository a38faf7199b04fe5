internal import Primitives

// The server's replies. Each rejection says what to do about it. They are constants, so that a reply allocates nothing.

extension Reply {
    static let senderOk = Reply(250, 2, 1, 0, "Ok")
    static let recipientOk = Reply(250, 2, 1, 5, "Ok")
    static let resetOk = Reply(250, 2, 0, 0, "Ok")
    /// Replies of class 3 carry no enhanced code (RFC 2034 §4).
    static let startMailInput = Reply(354, text: Array("send the message, then a line with only a dot".utf8))
    static let readyForTLS = Reply(220, 2, 0, 0, "Ready to start TLS")
    static let cannotVerify = Reply(
        252, 2, 0, 0, "Cannot verify addresses; send the message and delivery will be attempted")
    static let help = Reply(
        214, 2, 0, 0,
        """
        This is a mail relay. Commands:
        EHLO HELO MAIL RCPT DATA BDAT RSET NOOP VRFY STARTTLS AUTH HELP QUIT
        See RFC 5321
        """)

    static let unknownCommand = Reply(500, 5, 5, 1, "Unknown command; see HELP")
    static let notImplemented = Reply(502, 5, 5, 1, "Command not available; see the EHLO response")
    static let malformedLine = Reply(
        500, 5, 5, 2, "Control character, bare CR or bare LF in a command; only CRLF ends a line")
    static let overlongLine = Reply(500, 5, 5, 2, "The command line is too long")
    static let helloNeedsName = Reply(501, 5, 5, 4, "Syntax: EHLO host.example.com")
    static let helloRequired = Reply(503, 5, 5, 1, "Send EHLO first")
    static let mailFromRequired = Reply(503, 5, 5, 1, "Send MAIL FROM:<address> first")
    static let nestedMail = Reply(503, 5, 5, 1, "A transaction is in progress; finish it or send RSET")
    static let mailSyntax = Reply(501, 5, 5, 4, "Syntax: MAIL FROM:<address>")
    static let recipientSyntax = Reply(501, 5, 5, 4, "Syntax: RCPT TO:<address>")
    static let senderNeedsDomain = Reply(
        501, 5, 1, 7, "Sender: the address has no domain: <user@example.com>; smtp.domain completes such addresses")
    static let recipientNeedsDomain = Reply(
        501, 5, 1, 3, "Recipient: the address has no domain: <user@example.com>; smtp.domain completes such addresses")
    static let malformedParameter = Reply(501, 5, 5, 4, "A parameter is malformed or given twice")
    static let malformedRETParameter = Reply(501, 5, 5, 4, "Syntax: RET=FULL or RET=HDRS, at most once")
    static let malformedEnvelopeID = Reply(501, 5, 5, 4, "ENVID takes at most 100 characters of xtext (RFC 3461)")
    static let malformedNotify = Reply(
        501, 5, 5, 4, "Syntax: NOTIFY=NEVER, or any of SUCCESS,FAILURE,DELAY, at most once")
    static let malformedOriginalRecipient = Reply(
        501, 5, 5, 4, "Syntax: ORCPT=rfc822;address in xtext (RFC 3461), at most once and up to 500 characters")
    static let malformedPriority = Reply(501, 5, 5, 4, "MT-PRIORITY takes a number from -9 to 9")
    static let malformedHold = Reply(
        501, 5, 5, 4, "Syntax: either HOLDFOR=seconds or HOLDUNTIL=2026-12-24T18:00:00Z")
    /// Accepts MAIL but denies the requested priority. The text must begin with the assigned priority (RFC 6710 §4.1).
    static let senderOkWithoutPriority = Reply(250, 2, 3, 6, "0 is the assigned priority: this client may not raise it")
    static let unknownParameter = Reply(555, 5, 5, 4, "Unknown parameter; EHLO lists the supported extensions")
    static let needsSMTPUTF8 = Reply(553, 5, 6, 7, "The address is not ASCII; add SMTPUTF8 to MAIL FROM")
    static let relayDenied = Reply(550, 5, 7, 1, "Relaying denied: this client is not authorized to relay")
    /// For a report address that this cluster never issued, or that has expired.
    package static let noSuchReportAddress = Reply(
        550, 5, 1, 1, "No such address: reports are accepted only for senders of mail relayed here in the last 14 days")
    package static let onlyReportsAccepted = Reply(
        550, 5, 7, 1, "Only delivery reports and complaints are allowed here")
    static let tooManyForReport = Reply(
        452, 4, 5, 3, "Only one recipient per report; finish this message and send it again for the next recipient")
    static let earlyTalker = Reply(
        554, 5, 5, 0, "Wait for the replies to EHLO and, without PIPELINING, to each command; closing")
    static let noRecipients = Reply(554, 5, 5, 1, "No valid recipients")
    static let tooManyRecipients = Reply(
        452, 4, 5, 3, "Too many recipients; finish this message and send it again for the remaining recipients")
    static let takesNoArgument = Reply(501, 5, 5, 4, "This command takes no argument")
    static let needsArgument = Reply(501, 5, 5, 4, "This command needs an argument")
    static let startTLSFirst = Reply(530, 5, 7, 0, "Must issue a STARTTLS command first")
    static let alreadyTLS = Reply(503, 5, 5, 1, "TLS is already active")

    static let authenticated = Reply(235, 2, 7, 0, "Welcome")
    static let alreadyAuthenticated = Reply(503, 5, 5, 1, "Already authenticated")
    static let authenticationNeedsTLS = Reply(
        538, 5, 7, 11, "Must issue a STARTTLS command first: authentication requires TLS")
    static let authenticationRequired = Reply(530, 5, 7, 0, "Authentication required")
    static let authenticationSyntax = Reply(501, 5, 5, 4, "Syntax: AUTH mechanism [initial-response]")
    static let authenticationCancelled = Reply(501, 5, 7, 0, "The login was cancelled")
    static let unknownMechanism = Reply(
        504, 5, 5, 4, "Unsupported authentication mechanism; EHLO lists the supported ones")

    static let tooManyErrors = Reply(421, 4, 7, 0, "Too many errors; closing")
    static let tooManyNonMailCommands = Reply(421, 4, 7, 0, "Too many commands without a message; closing")
    package static let tooManyMessages = Reply(421, 4, 5, 3, "Message limit for one session reached; connect again")
    static let httpRequestRejected = Reply(421, 4, 7, 0, "This is an SMTP server, not HTTP; closing")
    static let bareLineFeed = Reply(
        500, 5, 5, 2, "A bare LF does not end a command; end lines with CRLF; closing")

    static func messageTooBig(limit: UInt64) -> Reply {
        Reply(552, 5, 3, 4, "The message exceeds the size limit of \(limit) bytes")
    }

    static func holdExceedsLimit(_ limit: FutureReleaseLimit) -> Reply {
        Reply(
            501, 5, 5, 4,
            "Mail can be held for at most \(limit.maximumDelaySeconds) seconds, until \(limit.latestReleaseTime.rfc3339)"
        )
    }

    static func malformedSender(_ error: PathError) -> Reply {
        Reply(501, 5, 1, 7, "Sender: " + error.text)
    }

    static func malformedRecipient(_ error: PathError) -> Reply {
        Reply(501, 5, 1, 3, "Recipient: " + error.text)
    }
}
