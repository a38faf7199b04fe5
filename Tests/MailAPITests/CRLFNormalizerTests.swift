import Primitives
import TestSupport
import Testing

@testable import MailAPI

@Suite(.timeLimited) struct CRLFNormalizerTests {
    @Test("line endings become CRLF and are measured alike, however the text is divided", arguments: 0..<200)
    func pieces(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let pieces: [[UInt8]] = (0..<8).map { _ in
            (0..<random.next() % 6).map { _ in Array("\r\nab".utf8)[Int(random.next() % 4)] }
        }
        let text = String(decoding: pieces.flatMap(\.self), as: UTF8.self)
        let expected = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        var (ends, lines) = (CRLFNormalizer(), MessagePart.LineStatistics())
        let normalized = pieces.flatMap { ends.normalized($0) }
        for piece in pieces { lines.add(piece) }
        #expect(normalized == Array(expected.joined(separator: "\r\n").utf8))
        #expect(lines.bytesAddedByCRLF == normalized.count - text.utf8.count)
        #expect(lines.longestLineLength == expected.map(\.count).max())
    }
}
