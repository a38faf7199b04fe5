internal import CommandSupport
internal import Primitives
internal import SMTP

/// `sendmail -bs`: an SMTP server on standard input and output, as Symfony Mailer and Laravel use it.
///
/// It does not proxy the session to a node: its messages go through the aliases and the spool like any other.
struct SendmailServer {
    let mailer: SendmailMailer
    let options: SendmailOptions

    /// Only extensions whose parameters a spool file can store are offered.
    private static let extensions = "\nPIPELINING\n8BITMIME\nSMTPUTF8\nENHANCEDSTATUSCODES"
    /// The session needs a domain for each address. This one marks those that had none, and so are local.
    private static let missingDomain = "unqualified.invalid"

    func run() throws(CommandFailure) {
        var policy = ServerPolicy(
            hostname: mailer.settings.hostname, maximumMessageSize: .max, maximumRecipients: Int(Int32.max),
            mayRelay: true, maximumErrors: .max, maximumNonMailCommands: .max)
        policy.defaultAddressDomain = Array(Self.missingDomain.utf8)
        policy.offersDSN = false
        var session = ServerSession(policy: policy, client: ClientInfo(address: "127.0.0.1"))
        var input = SendmailInput()
        write(session.greeting)
        while let line = try input.nextLine() {
            let lineEnd: [UInt8] = line.suffix(2) == [0x0d, 0x0a] ? [0x0d, 0x0a] : [0x0a]
            let command = line.dropLast(line.last == 0x0a ? lineEnd.count : 0)
            // The session parses the line in place and keeps no pointer to it.
            switch command.withUnsafeBytes({ session.receive(line: $0) }) {
            case .reply(let reply, _):
                let listsExtensions = reply.code == 250 && reply.text.starts(with: policy.hostname + [0x0a])
                write(listsExtensions ? Reply(250, text: policy.hostname + Self.extensions.utf8) : reply)
            case .collectMessage(let envelope, let prompt):
                write(prompt)
                let reply = submit(try input.readSMTPData(lineEnd: lineEnd), envelope)
                session.messageEnded(reply)
                write(reply)
            case .close(let reply): return write(reply)
            case .collectChunk, .skipChunk, .startTLS, .authenticate, .respond, .startOver:
                return write(Reply(421, 4, 5, 1, "This extension was not offered"))
            }
        }
    }

    /// Prints no warnings: clients either mix standard error into the replies or never read it.
    private func submit(_ text: [UInt8], _ envelope: Envelope) -> Reply {
        var options = options
        let asGiven = { (address: Address) in
            address.description.removing(suffix: "@" + Self.missingDomain) ?? address.description
        }
        options.sender = envelope.reversePath.map(asGiven) ?? ""
        options.recipients = envelope.recipients.map(asGiven)
        options.readsRecipientsFromHeader = false
        do {
            let outcome = try mailer.submit(mailer.makeSubmission(text, options))
            guard outcome.exitStatus != 0 else { return Reply(250, 2, 0, 0, "Ok: queued") }
            return Reply(554, 5, 0, 0, outcome.diagnostics.suffix(2).map(printable).joined(separator: "\n"))
        } catch {
            return Reply(451, 4, 3, 0, printable(error.text))
        }
    }

    private func write(_ reply: Reply) {
        var bytes: [UInt8] = []
        reply.append(to: &bytes)
        Output.writeExportData(bytes)
    }
}
