import Primitives
import TestSupport
import Testing

@testable import SMTP

/// Reads the parts of a message as a receiver does, at any depth.
enum Reader {
    /// What each part holds that holds no others, decoded.
    static func leaves(of message: [UInt8], defaultType: String = "text/plain") -> [[UInt8]] {
        let header = HeaderFields(message, in: 0..<message.count)
        let type = ContentType(header.value("content-type") ?? defaultType)
        let body = message[header.bodyStart...]
        let encoding = header.value("content-transfer-encoding")?.lowercased() ?? "7bit"
        if type.type.hasPrefix("multipart/"), let boundary = type.parameter("boundary") {
            return pieces(Array(body), Array("--\(boundary)".utf8)).flatMap {
                leaves(of: $0, defaultType: type.type == "multipart/digest" ? "message/rfc822" : "text/plain")
            }
        }
        if type.type == "message/rfc822" { return leaves(of: Array(body)) }
        return [TransferDecoding.decoded(Array(body)[...], encoding)]
    }

    private static func pieces(_ body: [UInt8], _ delimiter: [UInt8]) -> [[UInt8]] {
        var pieces: [[UInt8]] = []
        var piece: [UInt8]?
        var position = 0
        while position < body.count {
            let line = LineRange(body, from: position, to: body.count)
            if body[line.textRange] == delimiter[...] || body[line.textRange] == (delimiter + [0x2d, 0x2d])[...] {
                if let piece { pieces.append(piece.dropLast(2)) }
                piece = []
                if line.textRange.count > delimiter.count { return pieces }
            } else {
                piece? += body[position..<line.nextLineStart]
            }
            position = line.nextLineStart
        }
        return pieces + (piece.map { [$0] } ?? [])
    }
}

private func encoded(
    _ text: [UInt8], _ purpose: TransferEncoder.TargetFormat = .sevenBit,
    window: Int = TransferEncoder.defaultLookaheadSize,
    step: Int = .max
) -> [UInt8] {
    var encoder = TransferEncoder(purpose, lookaheadSize: window)
    var output: [UInt8] = []
    var rest = text[...]
    while !rest.isEmpty {
        rest.prefix(step).withUnsafeBytes { encoder.append($0, to: &output) }
        rest = rest.dropFirst(step)
    }
    encoder.finish(&output)
    return output
}

private func encoded(_ text: String, _ purpose: TransferEncoder.TargetFormat = .sevenBit) -> String {
    String(decoding: encoded(Array(text.replacing("\n", with: "\r\n").utf8), purpose), as: UTF8.self)
        .replacing("\r\n", with: "\n")
}

private func isSevenBit(_ text: [UInt8]) -> Bool {
    text.allSatisfy { $0 < 0x80 } && text.split(separator: 0x0a).allSatisfy { $0.count <= 999 }
}

@Suite("Content for servers without 8BITMIME (RFC 6152 §3, RFC 2045 §6)", .timeLimited)
struct TransferEncodingTests {
    static let shapes: [(before: String, after: String)] = [
        (
            "MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\nX: y\n\nGrüße \n.\na=b\n",
            "MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nX: y\nContent-Transfer-Encoding: quoted-printable\n\nGr=C3=BC=C3=9Fe=20\n=2E\na=3Db\n"
        ),
        // A uuencoded body must keep its label, so only the file's name changes.
        (
            "Content-Transfer-Encoding: x-uuencode\n\nbegin 644 ü.txt\n#86)C\n`\nend\n",
            "Content-Transfer-Encoding: x-uuencode\n\nbegin 644 __.txt\n#86)C\n`\nend\n"
        ),
        // It says nothing of what it is.
        (
            "Subject: x\n\nü\n",
            "Subject: x\nMIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n=C3=BC\n"
        ),
        // It has no header, or one that does not end.
        (
            "ü\n",
            "MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n=C3=BC\n"
        ),
        (
            "MIME-Version: 1.0\nContent-Type: text/html\nno field\nü\n",
            "MIME-Version: 1.0\nContent-Type: text/html\nContent-Transfer-Encoding: quoted-printable\n\nno field\n=C3=BC\n"
        ),
        // What is 7-bit is only called so.
        ("Content-Transfer-Encoding: 8bit\nX: y\n\nx\n", "X: y\nContent-Transfer-Encoding: 7bit\n\nx\n"),
        ("Content-Transfer-Encoding: 7bit\nX: y\n\nx\n", "Content-Transfer-Encoding: 7bit\nX: y\n\nx\n"),
        ("Subject: x\n", "Subject: x\n"),
        // Text goes as text, all else by base64.
        (
            "MIME-Version: 1.0\nContent-Type: image/svg+xml\nContent-Transfer-Encoding: nonsense\n\nü\n",
            "MIME-Version: 1.0\nContent-Type: image/svg+xml\nContent-Transfer-Encoding: base64\n\nw7wNCg==\n"
        ),
        // A multipart without a boundary has no parts.
        (
            "MIME-Version: 1.0\nContent-Type: multipart/mixed\n\nü\n",
            "MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n=C3=BC\n"
        ),
        // Around parts nobody reads.
        (
            "Content-Type: multipart/mixed; boundary=b\nContent-Transfer-Encoding: 8bit\n\nü\n--b\n\nx\n--b\nContent-Type: text/plain\n\nü\n--b--\nü\n",
            "Content-Type: multipart/mixed; boundary=b\nContent-Transfer-Encoding: 7bit\n\n??\n--b\n\nx\n--b\nContent-Type: text/plain\nContent-Transfer-Encoding: quoted-printable\n\n=C3=BC\n--b--\n??\n"
        ),
        // Encoded, but not well.
        (
            "Content-Transfer-Encoding: quoted-printable\n\na=3D \nü=3Db=\nc\n",
            "Content-Transfer-Encoding: quoted-printable\n\na=3D \n=C3=BC=3Db=\nc\n"
        ),
        ("Content-Transfer-Encoding: base64\n\neA==\nü\n", "Content-Transfer-Encoding: base64\n\neA==\n\n"),
        // A message within it has no encoding of its own.
        (
            "Content-Type: message/rfc822\nContent-Transfer-Encoding: 8bit\n\nSubject: x\nMIME-Version: 1.0\nContent-Type: text/plain\n\nü\n",
            "Content-Type: message/rfc822\nContent-Transfer-Encoding: 7bit\n\nSubject: x\nMIME-Version: 1.0\nContent-Type: text/plain\nContent-Transfer-Encoding: quoted-printable\n\n=C3=BC\n"
        ),
    ]

    @Test("each part changes no more than it has to", arguments: shapes)
    func changes(before: String, after: String) {
        #expect(encoded(before) == after)
    }

    static let fields: [(before: String, after: String)] = [
        ("Subject: Re: Grüße aus Köln, ok", "Subject: Re: =?utf-8?B?R3LDvMOfZSBhdXMgS8O2bG4s?= ok"),
        (
            "From: Jörg Müller <j@x.example>, b@x.example",
            "From: =?utf-8?B?SsO2cmcgTcO8bGxlcg==?= <j@x.example>, b@x.example"
        ),
        ("To: \"Müller, \\\"J\\\"\" <j@x.example>", "To: =?utf-8?B?TcO8bGxlciwgIkoi?= <j@x.example>"),
        (
            "Cc: j@x.example (Jörg), Bö: a@x.example;",
            "Cc: j@x.example (=?utf-8?B?SsO2cmc=?=), =?utf-8?B?QsO2?=: a@x.example;"
        ),
        (
            "Content-Disposition: attachment; filename=\"ü a.pdf\"; size=3",
            "Content-Disposition: attachment; filename*=utf-8''%C3%BC%20a.pdf; size=3"
        ),
        ("To: <a@bücher.example>", "To: <a@xn--bcher-kva.example>"),
        ("To: jörg@x.example", "To: =?utf-8?B?asO2cmdAeC5leGFtcGxl?= :;"),
        ("To: =?utf-8?B?w7w=?= ü <a@x.example>", "To: =?utf-8?B?w7wgw7w=?= <a@x.example>"),
        // This has no ASCII form.
        ("Message-ID: <ü@x.example>", "Message-ID: <ü@x.example>"),
    ]

    @Test("header fields say the same in ASCII where they can (RFC 2047, RFC 2231)", arguments: fields)
    func headers(before: String, after: String) {
        #expect(encoded("\(before)\n\n") == "\(after)\n\n")
    }

    @Test("long fields are folded, between whole characters")
    func longFields() throws {
        let words = (0..<40).map { "Grüße\($0)" }.joined(separator: " ")
        let name = (0..<40).map { "ü\($0)" }.joined(separator: "-") + ".pdf"
        let address = "<" + String(repeating: "a", count: 900) + "@x.example>"
        let text = encoded(
            Array(
                "Subject: \(words)\r\nFrom: ü \(address)\r\nContent-Disposition: attachment; filename=\"\(name)\"\r\n\r\n"
                    .utf8))
        #expect(isSevenBit(text))
        let lines = String(decoding: text, as: UTF8.self).split(separator: "\r\n")
        #expect(lines.allSatisfy { $0.utf8.count <= 76 || $0.hasSuffix(">") })
        let fields = HeaderFields(text, in: 0..<text.count)
        let subject = try #require(fields.value("subject")).split(separator: " ").flatMap {
            Base64.decode(Array($0.dropFirst(10).dropLast(2).utf8)) ?? []
        }
        #expect(String(validating: subject, as: UTF8.self) == words)
        #expect(fields.value("content-disposition")?.contains("; filename*0*=utf-8''%C3%BC0-") == true)
        #expect(fields.value("content-disposition")?.contains("; filename*5*=") == true)
    }

    // MARK: Before a signature

    @Test("before signing, header text is encoded, but signed parts and epilogues are kept")
    func signing() {
        let header = "Subject: ü\nMIME-Version: 1.0\nContent-Type: text/plain\n\nü\n"
        #expect(encoded(header, .signing).hasPrefix("Subject: =?utf-8?B?w7w=?=\n"))
        let parts = "--b\nContent-Type: text/plain\nContent-Transfer-Encoding: 8bit\n\nü\n--b--\nü\n"
        let sealed = "Content-Type: multipart/signed; boundary=b\n\n" + parts
        #expect(encoded(sealed, .signing) == sealed)
        #expect(encoded(sealed) != sealed)
        let mixed = encoded(sealed.replacing("signed", with: "mixed"), .signing)
        #expect(mixed.hasSuffix("\n\n=C3=BC\n--b--\nü\n"))
    }

    @Test("a part that is longer than what is kept of it")
    func window() {
        let long = Array(("Subject: x\r\n\r\n" + String(repeating: "text\r\n", count: 100)).utf8)
        let late = long + Array("ü\r\n".utf8)
        // Whoever can't take 8 bits gets all of it encoded; a signature is worth no more than the word of who wrote it.
        #expect(isSevenBit(encoded(late, window: 100)))
        #expect(encoded(long, .signing, window: 100) == long)
        #expect(encoded(late, .signing, window: 100) == late)
        #expect(isSevenBit(encoded(late, .signing)))
        let said = Array("Content-Transfer-Encoding: 8bit\r\n".utf8) + late
        #expect(isSevenBit(encoded(said, .signing, window: 100)))
    }

    // MARK: Anything

    @Test("whatever its shape, a message becomes 7-bit, and its parts stay what they were")
    func random() {
        for seed in 0..<scaled(20, full: 400) as Range<UInt64> {
            var random = SplitMix(state: seed)
            let message = RandomMessage(&random)
            let output = encoded(message.bytes, window: random.pick([10, 200, 1 << 16]))
            #expect(isSevenBit(output), "seed \(seed)")
            #expect(Reader.leaves(of: message.bytes) == message.leaves, "seed \(seed): the test itself")
            #expect(Reader.leaves(of: output) == message.leaves, "seed \(seed)")
            let short = MessageRepair.repaired(message.bytes, defaults: .init(domain: "", author: nil))
            #expect(short.split(separator: 0x0a).allSatisfy { $0.count <= 999 }, "seed \(seed)")
            #expect(Reader.leaves(of: short) == message.leaves, "seed \(seed)")
            // However it is cut.
            let step = Int.random(in: 1..<300, using: &random)
            #expect(encoded(message.bytes, step: step) == encoded(message.bytes), "seed \(seed)")
            guard isSevenBit(output), Reader.leaves(of: output) == message.leaves else { return }
        }
    }

    @Test("rubbish becomes 7-bit too, in bounded memory")
    func rubbish() {
        let words = [
            "Content-Type: multipart/mixed; boundary=b\r\n", "Content-Type: message/rfc822\r\n", "--b\r\n", "--b--\r\n",
            "\r\n", "ü", "\r\n", "Content-Transfer-Encoding: base64\r\n", "Content-Transfer-Encoding: 8bit\r\n",
            "X: ü\r\n ü\r\n", "Content-Type: multipart/digest; boundary=\"b b\"\r\n", "--b b\r\n", "=\r\n", "=3",
            "From a\r\n",
            "Content-Transfer-Encoding: quoted-printable\r\n", "--", "a ", "Content-Type: text/plain; x=\"ü\r\n",
            "From: (ü\r\n",
        ]
        for seed in 0..<1000 as Range<UInt64> {
            var random = SplitMix(state: seed)
            var text: [UInt8] = []
            for _ in 0..<Int.random(in: 1..<60, using: &random) {
                text += Array(random.pick(words).utf8)
            }
            text += [0x0d, 0x0a]
            let output = encoded(text)
            #expect(output.allSatisfy { $0 < 0x80 }, "seed \(seed): \(String(decoding: output, as: UTF8.self))")
            #expect(output.count < 40 * text.count + 200, "seed \(seed)")
            #expect(output.suffix(2) == [0x0d, 0x0a], "seed \(seed)")
            guard output.allSatisfy({ $0 < 0x80 }) else { return }
        }
    }
}

/// A message of any shape, and what its parts hold.
private struct RandomMessage {
    private(set) var bytes: [UInt8] = []
    private(set) var leaves: [[UInt8]] = []
    private var boundaries = 0

    init(_ random: inout SplitMix) {
        line("From: Jörg <a@x.example>")
        if Bool.random(using: &random) { line("Subject: Grüße aus Köln") }
        addPart(&random, depth: 0, isAtEnd: true)
    }

    private mutating func line(_ text: String) { bytes += Array("\(text)\r\n".utf8) }

    private mutating func addPart(_ random: inout SplitMix, depth: Int, isAtEnd: Bool) {
        let encodings = ["7bit", "8bit", "binary", "8Bit (all of it)", "wrong"]
        let kind = depth > 4 ? 9 : Int.random(in: 0..<10, using: &random)
        if kind < 3 {
            boundaries += 1
            // One boundary begins with another.
            let boundary = "b" + String(repeating: "x", count: boundaries)
            line("Content-Type: multipart/mixed;\r\n\tboundary=\"\(boundary)\"")
            if Bool.random(using: &random) { line("Content-Transfer-Encoding: 8bit") }
            line("")
            if Bool.random(using: &random) { line("préambule") }
            for _ in 0..<Int.random(in: 1..<4, using: &random) {
                line("--\(boundary)")
                addPart(&random, depth: depth + 1, isAtEnd: false)
                line("")
            }
            line("--\(boundary)--")
            if Bool.random(using: &random) { line("épilogue") }
        } else if kind == 3 {
            line("Content-Type: message/rfc822")
            line("")
            line("Subject: dedans, où ça?")
            addPart(&random, depth: depth + 1, isAtEnd: isAtEnd)
        } else {
            addLeaf(&random, random.pick(encodings), isAtEnd: isAtEnd)
        }
    }

    private mutating func addLeaf(_ random: inout SplitMix, _ encoding: String, isAtEnd: Bool) {
        let types = ["text/plain", "text/html; charset=iso-8859-1", "application/json", "image/svg+xml"]
        if Bool.random(using: &random) { line("Content-Type: \(random.pick(types))") }
        if Bool.random(using: &random) { line("Content-Transfer-Encoding: \(encoding)") }
        line("")
        let words = [
            "ü", "\u{a0}", "=", "=3D", " ", "\t", ".", "--", "--b", "word", "\r\n", "\r\n.", "\r\n\r\n", "\r\n--",
        ]
        var text: [UInt8] = []
        for _ in 0..<Int.random(in: 0..<40, using: &random) { text += Array(random.pick(words).utf8) }
        if Int.random(in: 0..<4, using: &random) == 0 {
            text += [0x0d, 0x0a] + [UInt8](repeating: 0xe4, count: 998 * Int.random(in: 1...2, using: &random))
        }
        if isAtEnd { text += [0x0d, 0x0a] }
        bytes += text
        leaves.append(text)
    }
}

extension SplitMix {
    mutating func pick<Element>(_ all: [Element]) -> Element {
        all[Int.random(in: all.indices, using: &self)]
    }
}
