internal import Primitives
internal import SMTP

/// What the detection of loops needs to know of the request that a message is part of.
package struct LoopDetectionContext: Sendable {
    /// A random number, the same for all messages of one request, which are never a loop by themselves.
    package let requestID: UInt64
    /// The message before tracking made its links unique.
    package var sketchBeforeTracking: ContentSketch?
    /// Whether this is one recipient's copy of a message to several.
    package var isPerRecipientCopy = false

    package init(of request: UInt64) { self.requestID = request }
}

/// A message whose content has recently gone to the same recipients.
struct RepeatedContent {
    private static let maximumSample = 20

    /// Never 0.
    let contentHash: UInt32
    /// When the message is meant to be sent, in seconds. Only the difference between two copies has a meaning.
    let sendTimeSeconds: Int32?
    /// The recipients who have had the content, each with a hash of both.
    let repeatRecipients: [(address: Address, key: UInt64)]
    /// Whether the message has several recipients, and all of them have had it.
    let repeatsForAllRecipients: Bool

    /// Tests for a recently seen recipient, then header, then body: the cheaper tests rule out most mail.
    init?(
        _ submission: Submission, streamed: ContentSketch?, _ seen: inout MailLoopDetector,
        _ configuration: borrowing NodeConfiguration
    ) {
        let part = submission.requestPart
        var sketch = part?.sketchBeforeTracking ?? streamed
        var hasBody = sketch != nil
        var copies: [(address: Address, key: UInt64)] = []
        var others = 0
        let inline: [UInt8]? = if case .inline(let content) = submission.content { content } else { nil }
        for address in submission.envelope.recipients.prefix(Self.maximumSample) {
            let recipient = caseInsensitiveHash(address.bytes)
            others += 1
            guard seen.recordSighting(recipient) else { continue }
            if configuration.allowsRepeats(to: address) {
                others -= 1
                continue
            }
            guard var known = sketch ?? inline.map(ContentSketch.init(header:)) else { continue }
            defer { sketch = known }
            guard seen.recordSighting(known.headerHash ^ recipient) else { continue }
            if !hasBody, let inline { known.add(inline) }
            hasBody = true
            guard seen.recordSighting(known.contentHash ^ recipient) else { continue }
            others -= 1
            copies.append((address, known.contentHash ^ recipient))
        }
        // A notice to the office with one group after another in Bcc is not repeated, although the office gets many copies.
        guard let sketch, copies.count > others else { return nil }
        contentHash = UInt32(sketch.contentHash >> 32) | 1
        repeatsForAllRecipients = others == 0 && copies.count > 1 || part?.isPerRecipientCopy == true
        if let part { copies.removeAll { seen.recordSighting($0.key ^ part.requestID) } }
        self.repeatRecipients = copies
        switch submission.envelope.options.hold {
        case .until(let time): sendTimeSeconds = Int32(time.unixSeconds % (1 << 30))
        case .interval(let seconds): sendTimeSeconds = Int32(seconds % (1 << 30))
        case nil: sendTimeSeconds = sketch.dateHeaderSecondOfDay
        }
    }
}
