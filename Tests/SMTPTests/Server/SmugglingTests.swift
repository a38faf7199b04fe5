import Primitives
import TestSupport
import Testing

@testable import SMTP

/// What ends a message somewhere: each was published with a server that took it for `CRLF . CRLF` (CVE-2023-51764, -51765,
/// -51766 and what was found after them).
let smugglingSequences = [
    "\n.\n", "\n.\r\n", "\n.\r", "\r.\r", "\r.\n", "\r.\r\n", "\r\n.\n", "\r\n.\r", "\r\n.\r\r\n", "\r\r\n.\r\r\n",
    "\r\n\0.\r\n", "\r\n.\0\r\n", "\0\r\n.\r\n\0", "\n\n.\n\n", "\r\n\r.\r\n", "\r\n\n.\r\n", "\r\n.\r.\r\n",
    "\r\n\r.\n",
    "\n\r.\r\n", "\r\n.\r\n",
]

/// How many ends of data the most credulous server would see: a dot alone between any two of CR and LF, NULs passed over.
func credulousEnds(_ bytes: [UInt8]) -> Int {
    var ends = 0
    // The bytes that count since the last CR or LF; a message begins a line.
    var line: [UInt8] = []
    for byte in bytes where byte != 0 {
        if byte == 0x0d || byte == 0x0a {
            if line == [0x2e] { ends += 1 }
            line = []
        } else if line.count < 2 {
            line.append(byte)
        }
    }
    return ends
}

/// A message as it leaves: nobody sees an end in it but the final dot's.
func expectOneEnd(_ content: [UInt8], _ what: @autoclosure () -> String) {
    let wire = content + Array(".\r\n".utf8)
    if credulousEnds(wire) != 1 { Issue.record("\(what()): \(String(decoding: wire, as: UTF8.self).debugDescription)") }
}

@Suite("Nothing leaves that an upstream could take for the end of a message, but its final dot", .timeLimited)
struct SmugglingTests {
    /// The message as chunks bring it.
    private static func byChunks(_ pieces: [ArraySlice<UInt8>]) -> (content: [UInt8], summary: ContentSummary) {
        var collector = ContentCollector(maximumSize: 1_000_000)
        var content: [UInt8] = []
        for piece in pieces { piece.withUnsafeBytes { collector.feed(chunk: $0, into: &content) } }
        collector.finish(into: &content)
        return (content, collector.result)
    }

    @Test("each published sequence, in chunks cut at every position", arguments: smugglingSequences)
    func chunks(sequence: String) {
        let isHonest = sequence == "\r\n.\r\n"
        for text in ["A: b\r\n\r\nx\(sequence)MAIL FROM:<evil@b>\r\n", "\(sequence)x\r\n", "A: b\r\n\r\nx\(sequence)"] {
            for pieces in cuts(text) {
                let (content, summary) = Self.byChunks(pieces)
                #expect((summary.refusal == nil) == isHonest, "\(text.debugDescription)")
                // A line with one dot is content here, and leaves with two.
                if isHonest { expectOneEnd(content, "chunks") }
                if isHonest { #expect(DotStuffing.unstuffed(content) == Array(text.utf8)) }
            }
        }
    }

    @Test("whatever is taken, by DATA or by BDAT and in any pieces, has one end")
    func random() {
        var random = SplitMix(state: 7)
        let alphabet = Array("\r\n\r\n\r\n..\r\0\nab:".utf8)
        let lines = ["\r\n", ".\r\n", "..\r\n", "a\r\n", ".a\r\n", "A: b\r\n"]
        var taken = 0
        for round in 0..<scaled(1000, full: 20_000) {
            var bytes: [UInt8] = []
            for _ in 0..<Int.random(in: 1..<12, using: &random) {
                // Mostly whole lines, or hardly any would be taken.
                if Int.random(in: 0..<12, using: &random) > 0 {
                    bytes += lines.randomElement(using: &random)!.utf8
                } else {
                    bytes.append(alphabet.randomElement(using: &random)!)
                }
            }
            var pieces: [ArraySlice<UInt8>] = []
            var start = 0
            while start < bytes.count {
                let end = min(bytes.count, start + Int.random(in: 1..<6, using: &random))
                pieces.append(bytes[start..<end])
                start = end
            }
            if round % 2 == 0 {
                let (content, summary) = Self.byChunks(pieces)
                guard summary.refusal == nil else { continue }
                expectOneEnd(content, "chunks")
            } else {
                let collected = Collected(pieces + [Array("\r\n.\r\n".utf8)[...]])
                guard collected.refusal == nil, collected.summary != nil else { continue }
                expectOneEnd(collected.content, "DATA")
            }
            taken += 1
        }
        #expect(taken > scaled(250, full: 5000))
    }

    @Test("a last chunk that ends within a line gets the line's end, and a CR there is a bare one")
    func lastLine() {
        #expect(Self.byChunks([Array("A: b\r\n\r\n.".utf8)[...]]).content == Array("A: b\r\n\r\n..\r\n".utf8))
        #expect(Self.byChunks([]).content.isEmpty)
        #expect(Self.byChunks([Array("A: b\r".utf8)[...]]).summary.refusal?.code == 550)
        let cut = Self.byChunks([Array("A: b\r".utf8)[...], Array("\n".utf8)[...]])
        #expect(cut.summary.refusal == nil)
        #expect(cut.content == Array("A: b\r\n".utf8))
    }

    @Test(
        "a hostile HELO, recipient and certificate make no line of their own in Received", arguments: smugglingSequences
    )
    func received(sequence: String) {
        let dialogue = ServerDialogue.greeted()
        // The session refuses such a name; what is written down must not rest on that.
        #expect(dialogue.say("EHLO x\(sequence)y").hasPrefix("500"))
        let envelope = Envelope(reversePath: nil, recipients: [Address(parsed: Array("b@y.example".utf8))])
        var field = ReceivedField(
            session: dialogue.session, envelope: envelope, id: ULID(high: 1, low: 2), time: WallTime(milliseconds: 0))
        field.hello = Array("x\(sequence)y".utf8)
        field.clientAddress = Array("x\(sequence)y".utf8)
        field.hostname = Array("x\(sequence)y".utf8)
        field.tls = TLSInfo(version: "x\(sequence)y", cipher: "x\(sequence)y")
        var prefix: [UInt8] = []
        field.appendGeneratedFields(for: ContentSummary(), to: &prefix)
        expectOneEnd(prefix, "Received")
        let lines = String(decoding: prefix, as: UTF8.self).split(separator: "\r\n")
        #expect(lines.allSatisfy { $0.first == " " || $0.contains(": ") })
        #expect(!prefix.contains(0))
    }

    @Test("whatever address a client may name makes one command line towards an upstream, with nothing behind it")
    func addresses() {
        var random = SplitMix(state: 3)
        let pieces = [
            "a", "b.example", "@", "@", "\"", "\"", "\\", " ", "\t", "\r", "\n", "\r\n", "\0", "<", ">", ">", "é",
            "\u{85}", ":",
            ",", "@x.example:", "[192.0.2.1]", "%", "!", " SIZE=1", "RCPT TO:<",
        ]
        var taken = 0
        for _ in 0..<scaled(3000, full: 60_000) {
            let dialogue = ServerDialogue.greeted()
            let local = (0..<Int.random(in: 0..<5, using: &random)).map { _ in pieces.randomElement(using: &random)! }
                .joined()
            let path = Bool.random(using: &random) ? "\"\(local)\"@b.example" : "\(local)@b.example"
            guard dialogue.say("MAIL FROM:<\(path)> SMTPUTF8").hasPrefix("250"),
                dialogue.say("RCPT TO:<\(path)>").hasPrefix("250"), dialogue.say("DATA") == "354",
                let envelope = dialogue.lastEnvelope
            else { continue }
            taken += 1
            var offers = Capabilities()
            offers.smtputf8 = true
            let request = TransactionRequest(
                id: 1, reversePath: envelope.reversePath, recipients: envelope.recipients, size: 1, smtputf8: true)
            #expect(request.refusal(offers) == nil)
            var commands: [UInt8] = []
            commands.append(mail: request, offers)
            commands.append(recipient: 0, of: request, offers)
            #expect(commands.count { $0 < 0x20 } == 4, "\(path.debugDescription)")
            #expect(String(decoding: commands, as: UTF8.self).hasSuffix("@b.example>\r\n"))
        }
        #expect(taken > scaled(50, full: 1000))
    }

    @Test("a header line of the longest length is returned uncut")
    func longHeaderLine() {
        let line = "Subject: " + String(repeating: "x", count: 989)
        let sender = Address(parsed: Array("a@x.example".utf8))
        let report = DeliveryReport(
            id: MessageID(ULID(high: 1, low: 2)), date: WallTime(milliseconds: 0), from: sender, to: sender,
            reportingHost: "x.example", originalID: MessageID(ULID(high: 1, low: 3)),
            arrival: WallTime(milliseconds: 0),
            recipients: [DeliveryReport.Recipient(sender, .expired)], original: .header(Array("\(line)\r\n".utf8)))
        #expect(String(decoding: report.content().bytes, as: UTF8.self).contains("\r\n\(line)\r\n"))
    }

    @Test("a report that quotes a hostile header and a hostile reply", arguments: smugglingSequences)
    func report(sequence: String) {
        let hostile = "x\(sequence)Bcc: evil@example.org\(sequence)"
        let report = DeliveryReport(
            id: MessageID(ULID(high: 1, low: 2)), date: WallTime(milliseconds: 0),
            from: Address(parsed: Array("postmaster@x.example".utf8)), to: Address(parsed: Array("a@x.example".utf8)),
            reportingHost: hostile, originalID: MessageID(ULID(high: 1, low: 3)), arrival: WallTime(milliseconds: 0),
            recipients: [
                DeliveryReport.Recipient(
                    Address(parsed: Array("b\(sequence)@y.example".utf8)), .givenUp(hostile),
                    reply: Reply(550, EnhancedCode(5, 1, 1), text: Array(hostile.utf8)), remote: hostile,
                    lastAttempt: nil)
            ], original: .header(Array("Subject: \(hostile)\r\n".utf8))
        ).content()
        expectOneEnd(report.bytes, "report")
        #expect(report.bytes.split(separator: 0x0a).allSatisfy { $0.count <= 1000 })
        let text = String(decoding: report.bytes, as: UTF8.self)
        let header = text.split(separator: "\r\n\r\n", maxSplits: 1).first ?? ""
        #expect(!header.contains("\r\nBcc:"))
    }
}
