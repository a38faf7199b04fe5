/// Counts what all sessions together hold in memory. Each of up to `maximumConnections` (10,000) sessions has these limits:
///
/// | a session that | holds at most |
/// | --- | --- |
/// | is idle, or waits for a greeting | 12 KiB: its task and state; TLS adds about 20 KiB |
/// | has sent half a command | 4 KiB more (`CommandLineScanner.maximumLength`, rounded up) |
/// | does not read our replies | 64 KiB: `ClientReader.maximumQueuedReplyBytes` plus the replies to one read; then reading pauses |
/// | names recipients | 300 bytes each; beyond 500,000 in all sessions (150 MB), RCPT gets 452 |
/// | sends a message | 192 KiB, or 12 KiB once all sessions hold 128 MiB; the rest goes to the spool |
/// | waits for the disk | its share of the node's 64 MiB backlog; beyond it, MAIL and long messages wait |
struct SessionMemory {
    static let maximumRecipients = 500_000

    var recipientCount = 0
}
