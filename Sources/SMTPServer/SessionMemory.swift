/// What all sessions together hold for their clients. With `maximumConnections` (10,000) open it is bounded in every state:
///
/// | a session that | holds at most |
/// | --- | --- |
/// | is idle, or waits for a greeting | 12 KiB: its task and its books; TLS adds some 20 KiB |
/// | has sent half a command | 4 KiB more (`CommandLineScanner.maximumLength`, rounded up) |
/// | does not read our replies | `ClientReader.unreadReplies` and the replies to one read, 64 KiB at worst: then it is waited for |
/// | names recipients | 300 bytes for each, of all sessions 500,000 (150 MB): then 452 |
/// | sends a message | 192 KiB, of all sessions 128 MiB: then 8 KiB, and the rest goes to the spool |
/// | waits for the disk | its share of the node's backlog, 64 MiB: then MAIL, and long messages, get 451 |
struct SessionMemory {
    static let maximumRecipients = 500_000

    var recipients = 0
}
