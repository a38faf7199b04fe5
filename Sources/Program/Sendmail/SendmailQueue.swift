internal import CLinux
internal import CommandSupport
internal import Glibc
internal import Primitives

/// The commands on spooled messages: `-q`, `-qI` and `-bp`.
extension SendmailMailer {
    /// Sends the waiting messages, oldest first. A failure of one does not stop the others.
    func flushSpool() throws -> Int32 {
        var status: Int32 = 0
        for name in try spool.messageFileNames where !name.hasSuffix(SendmailSpool.heldSuffix) {
            guard let entry = spool.openAndLock(name) else { continue }
            defer { close(entry.descriptor) }
            var outcome = initialOutcome(entry.submission)
            deliver(entry.submission, &outcome)
            guard outcome.acceptedCount + outcome.rejected.count > 0 || outcome.pendingRecipients.isEmpty else {
                SendmailCommand.warn(
                    "\(outcome.areAllServersUnreachable ? "all messages stay in the spool" : "\(name) stays in the spool"): \(outcome.deferralReason)"
                )
                if outcome.areAllServersUnreachable { break } else { continue }
            }
            do {
                try updateSpoolEntry(entry, entry.submission, &outcome)
            } catch {
                SendmailCommand.warn("\(name): \(error.text)")
                status = error.exitStatus
            }
        }
        return status
    }

    /// Sends one message, even a held one. The options may replace its sender and recipients.
    func resend(_ name: String, _ options: SendmailOptions) throws -> Int32 {
        guard try spool.messageFileNames.contains(name), let entry = spool.openAndLock(name) else {
            throw CommandFailure(
                "\(name) is not in the spool or cannot be read; see: sendmail -bp", exitStatus: EX_NOINPUT)
        }
        defer { close(entry.descriptor) }
        var letter = entry.submission
        letter.sender = options.sender.map(settings.qualified) ?? letter.sender
        var outcome = options.recipients.isEmpty ? initialOutcome(letter) : expandAliases(options.recipients)
        deliver(letter, &outcome)
        if !outcome.pendingRecipients.isEmpty {
            outcome.diagnostics.append("stays in the spool: \(outcome.deferralReason)")
        }
        try updateSpoolEntry(entry, letter, &outcome)
        return outcome.exitStatus
    }

    func printSpool() throws {
        let names = try spool.messageFileNames
        for name in names {
            guard let entry = spool.openAndLock(name) else {
                Output.writeLine(printable("\(name)  being sent, damaged, or not readable by this user"))
                continue
            }
            close(entry.descriptor)
            let letter = entry.submission
            let sender = letter.sender.isEmpty ? "<>" : letter.sender
            Output.writeLine(printable("\(name)  \(sender)  \(letter.recipients.joined(separator: " "))"))
            if let reason = letter.holdReason { Output.writeLine(printable("    held: \(reason)")) }
        }
        if names.contains(where: { $0.hasSuffix(SendmailSpool.heldSuffix) }) {
            Output.writeLine("Resend a held message with sendmail -qI NAME [RECIPIENT…], or delete its file.")
        }
        Output.writeLine(
            "\(countWithNoun(names.count, "message")) in \(settings.spoolDirectory); for the cluster's queue, run: baton queue list"
        )
    }

    /// Expands only the recipients without a domain; the others were expanded before they were spooled.
    private func initialOutcome(_ letter: SendmailSubmission) -> SendmailOutcome {
        var outcome = expandAliases(letter.recipients.filter { settings.qualified($0) != $0 })
        outcome.pendingRecipients += letter.recipients.filter { settings.qualified($0) == $0 }
        return outcome
    }

    private func updateSpoolEntry(
        _ entry: SendmailSpool.Entry, _ letter: SendmailSubmission, _ outcome: inout SendmailOutcome
    ) throws(CommandFailure) {
        defer { for line in outcome.diagnostics { SendmailCommand.warn("\(entry.name): \(line)") } }
        do {
            try handleUnaccepted(letter, &outcome, arrival: entry.arrival)
        } catch {
            // Remove settled recipients from the file in place, or each queue run would resend to them while the disk is full.
            try spool.reduceRecipients(entry, to: outcome.unhandledRecipients)
            throw error
        }
        try spool.remove(entry.name)
    }
}
