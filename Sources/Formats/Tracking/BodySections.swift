internal import SMTP

extension EditableMessage.Body {
    /// The section size in bytes. It exceeds `TrackingPlan.gmailClippingThreshold`, so a body with several sections
    /// gets its pixel at the top.
    private static let sectionSize = 256 << 10

    /// Visits the content in sections, without splitting a tag, link or placeholder, so that a large body is never entirely in
    /// memory. Most bodies have only one section.
    func forEachSection(_ visit: (_ content: [UInt8], _ number: Int, _ isLast: Bool) -> Void) {
        var (buffer, number, wanted) = ([UInt8](), 0, Self.sectionSize)
        read { piece in
            if buffer.count >= wanted {
                let end = lastSplitPoint(in: buffer)
                if end > 0 {
                    visit(Array(buffer[..<end]), number, false)
                    buffer.removeFirst(end)
                    number += 1
                }
                // Double the threshold after each try, so that the total search time stays linear within a very long tag or line.
                wanted = max(Self.sectionSize, 2 * buffer.count)
            }
            buffer += piece
        }
        visit(buffer, number, true)
    }

    private func lastSplitPoint(in content: [UInt8]) -> Int {
        guard isHTML else { return content.lastIndex(of: 0x0a).map { $0 + 1 } ?? 0 }
        var scanner = HTMLScanner(content)
        while scanner.next() != nil {}
        return scanner.lastSplitPoint
    }
}
