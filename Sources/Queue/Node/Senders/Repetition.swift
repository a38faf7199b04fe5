internal import Primitives
internal import SMTP

/// What the detection of loops needs to know of the request that a message is part of.
package struct RequestPart: Sendable {
    /// A random number, the same for all messages of one request, which are never a loop by themselves.
    package let request: UInt64
    /// The message before tracking made its links unique.
    package var untracked: ContentSketch?
    /// Whether this is one recipient's copy of a message to several.
    package var isSplit = false

    package init(of request: UInt64) { self.request = request }
}

/// A message whose content has recently gone to the same recipients.
struct Repetition {
    private static let maximumSample = 20

    /// Never 0.
    let content: UInt32
    /// When the message is meant to be sent, in seconds. Only the difference between two copies has a meaning.
    let date: Int32?
    /// The recipients who have had the content, each with a hash of both.
    let copies: [(address: Address, key: UInt64)]
    /// Whether the message has several recipients, and all of them have had it.
    let isForAll: Bool

    /// Tests for a recently seen recipient, then header, then body: the cheaper tests rule out most mail.
    init?(_ submission: Submission, streamed: ContentSketch?, _ seen: inout CopyCounter, isExempt: (Address) -> Bool) {
        let part = submission.requestPart
        var sketch = part?.untracked ?? streamed
        var hasBody = sketch != nil
        var copies: [(address: Address, key: UInt64)] = []
        var others = 0
        let inline: [UInt8]? = if case .inline(let content) = submission.content { content } else { nil }
        for address in submission.envelope.recipients.prefix(Self.maximumSample) {
            let recipient = caseInsensitiveHash(address.bytes)
            others += 1
            guard seen.recordSighting(recipient) else { continue }
            if isExempt(address) {
                others -= 1
                continue
            }
            guard var known = sketch ?? inline.map(ContentSketch.init(header:)) else { continue }
            defer { sketch = known }
            guard seen.recordSighting(known.headerKey ^ recipient) else { continue }
            if !hasBody, let inline { known.add(inline) }
            hasBody = true
            guard seen.recordSighting(known.key ^ recipient) else { continue }
            others -= 1
            copies.append((address, known.key ^ recipient))
        }
        // A notice to the office with one group after another in Bcc is not repeated, although the office gets many copies.
        guard let sketch, copies.count > others else { return nil }
        content = UInt32(sketch.key >> 32) | 1
        isForAll = others == 0 && copies.count > 1 || part?.isSplit == true
        if let part { copies.removeAll { seen.recordSighting($0.key ^ part.request) } }
        self.copies = copies
        switch submission.envelope.options.hold {
        case .until(let time): date = Int32(time.unixSeconds % (1 << 30))
        case .interval(let seconds): date = Int32(seconds % (1 << 30))
        case nil: date = sketch.date
        }
    }
}
