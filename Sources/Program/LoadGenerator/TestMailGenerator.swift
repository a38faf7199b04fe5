internal import Primitives

/// Generates the numbered messages of `baton send`. A message's body depends only on its number and the seed.
///
/// `X-Baton-Number` is the first line, so everything from it to the end must arrive unaltered, whatever fields a relay
/// adds above. `baton sink` computes its checksum over the same range.
struct TestMailGenerator {
    /// The run's name, which precedes the number in `X-Baton-Number`.
    let runName: String
    private let from: String
    private let to: [String]
    /// Several different bodies, so that a message delivered with another's body is detected.
    private var bodies: [[UInt8]] = []
    private static let bodyVariantCount = 8

    init(seed: UInt64, from: String, to: [String], size: Int, runName: String) {
        self.runName = runName
        self.from = from
        self.to = to
        var random = SeededRandom(seed: seed)
        for _ in 0..<TestMailGenerator.bodyVariantCount { bodies.append(TestMailGenerator.body(size: size, &random)) }
    }

    /// Replaces `%n` with the number: `a%n@example.com` becomes `a17@example.com`.
    static func substitutingNumber(_ pattern: String, _ number: Int) -> String {
        pattern.replacing(bytes: "%n", with: String(number))
    }

    func sender(_ number: Int) -> String { TestMailGenerator.substitutingNumber(from, number) }

    func recipients(_ number: Int) -> [String] { to.map { TestMailGenerator.substitutingNumber($0, number) } }

    /// Appends a dot-stuffed message with its final dot, and returns its checksum and size without the dot. `stamp` is
    /// the time of the first attempt, from which the sink computes latencies.
    func appendMessage(_ number: Int, stamp: Int64, to output: inout [UInt8]) -> (digest: UInt32, size: Int) {
        let start = output.count
        output.append(contentsOf: "X-Baton-Number: ".utf8)
        output.append(contentsOf: runName.utf8)
        output.append(0x2d)
        TestMailGenerator.appendDecimal(number, to: &output)
        output.append(contentsOf: "\r\nX-Baton-Sent: ".utf8)
        TestMailGenerator.appendDecimal(Int(stamp / 1000), to: &output)
        output.append(contentsOf: "\r\nFrom: <".utf8)
        output.append(contentsOf: sender(number).utf8)
        output.append(contentsOf: ">\r\nTo: <".utf8)
        output.append(contentsOf: (recipients(number).first ?? "").utf8)
        output.append(contentsOf: ">\r\nMessage-ID: <".utf8)
        output.append(contentsOf: runName.utf8)
        output.append(0x2e)
        TestMailGenerator.appendDecimal(number, to: &output)
        output.append(contentsOf: "@send.invalid>\r\nDate: ".utf8)
        output.append(contentsOf: WallTime(milliseconds: stamp / 1_000_000).rfc5322.utf8)
        output.append(contentsOf: "\r\nSubject: test mail\r\n\r\n".utf8)
        output.append(contentsOf: bodies[number % bodies.count])
        output.append(contentsOf: "end of ".utf8)
        TestMailGenerator.appendDecimal(number, to: &output)
        output.append(contentsOf: [0x0d, 0x0a])
        var checksum = CRC32C()
        output.withUnsafeBytes { checksum.update(UnsafeRawBufferPointer(rebasing: $0[start...]).bytes) }
        let size = output.count - start
        output.append(contentsOf: [0x2e, 0x0d, 0x0a])
        return (checksum.value, size)
    }

    /// Generates dot-stuffed lines of printable characters. About one line in twenty begins with a dot.
    private static func body(size: Int, _ random: inout SeededRandom) -> [UInt8] {
        // Reserve about 300 bytes for the header and the last line.
        let wanted = max(0, size - 300)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(wanted + 80)
        while bytes.count < wanted {
            if random.chance(0.05) { bytes.append(contentsOf: [0x2e, 0x2e]) }
            var word = random.next()
            for column in 0..<min(72, wanted - bytes.count) {
                if column % 10 == 0 { word = random.next() }
                // Letters, digits and some punctuation, but no dot, space, CR or LF.
                bytes.append(UInt8(0x30 + word & 63))
                word >>= 6
            }
            bytes.append(contentsOf: [0x0d, 0x0a])
        }
        return bytes
    }

    private static func appendDecimal(_ number: Int, to output: inout [UInt8]) {
        output.append(contentsOf: String(number).utf8)
    }
}
