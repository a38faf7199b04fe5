internal import Primitives
package import SMTP

/// The edits to one recipient's copy of a message: click-tracking links, an open-tracking pixel, and unsubscribe links.
package struct TrackingPlan: Sendable {
    package typealias LinkMaker = (TrackingToken.Kind, _ detail: String) -> String

    /// The most links that are rewritten in one body, which bounds how much a message can grow.
    private static let maximumLinks = 1000
    /// HTML above this size gets the pixel at the top, because Gmail clips HTML after about 102 kB.
    private static let gmailClippingThreshold = 90_000

    package var tracksOpens = false
    package var isPixelAtTop = false
    /// A placeholder in the HTML that marks where the tracking pixel goes.
    package var pixelPlaceholder: String?
    package var tracksClicksInHTML = false
    package var tracksClicksInText = false
    package var unsubscribe: UnsubscribeLinks?

    package init() {}

    package var isEmpty: Bool { !tracksOpens && !tracksClicksInHTML && !tracksClicksInText && unsubscribe == nil }

    /// - Parameters:
    ///   - message: With CRLF line ends, and not dot-stuffed.
    ///   - messageID: Added unless the message has one.
    ///   - origin: The common prefix of the URLs that `link` returns.
    package func apply(
        to message: RawMessage, messageID: String?, origin: String, link: LinkMaker,
        output: @escaping EditableMessage.Output
    ) {
        let editable = EditableMessage(message)
        let removed = unsubscribe?.replacesHeader == true ? UnsubscribeLinks.fieldNames : []
        var fields = ""
        if let messageID, !editable.has(field: "message-id") { fields += "Message-ID: \(messageID)\r\n" }
        if let unsubscribe, unsubscribe.replacesHeader || !UnsubscribeLinks.fieldNames.contains(where: editable.has) {
            // Do not fold this field: some relays would refold it and break the DKIM signature (RFC 8058 §3.1, §4).
            fields += "List-Unsubscribe: <\(link(.unsubscribe, unsubscribe.list))>\r\n"
            fields += "List-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n"
        }
        output(Array(fields.utf8))
        var plan = editable.isSignedOrEncrypted ? TrackingPlan() : self
        if unsubscribe?.isComposedByBaton == true { plan.unsubscribe = unsubscribe }
        editable.write(removing: removed, to: output) { plan.edit($0, origin: origin, link, $1) }
    }

    package func apply(to message: [UInt8], messageID: String?, origin: String, link: LinkMaker) -> [UInt8] {
        var result: [UInt8] = []
        apply(to: RawMessage(message), messageID: messageID, origin: origin, link: link) { result += $0 }
        return result
    }

    /// Returns whether anything changed.
    private func edit(
        _ body: EditableMessage.Body, origin: String, _ link: LinkMaker, _ output: EditableMessage.Output
    ) -> Bool {
        let (isHTML, isUTF8) = (body.isHTML, body.charset == "utf-8")
        // Rewrite no links in ISO 2022 text, where any ASCII byte can be half of a two-byte character.
        let tracksClicks = (isHTML ? tracksClicksInHTML : tracksClicksInText) && !body.charset.hasPrefix("iso-2022")
        guard isHTML || tracksClicks || unsubscribe != nil else { return false }
        var (unsubscribe, linksLeft) = (unsubscribe, tracksClicks ? TrackingPlan.maximumLinks : 0)
        var (sections, isChanged) = ((pixel: 0, footer: Int?.some(0)), false)
        body.forEachSection { original, number, isLast in
            if number == 0, !isLast { sections = findSections(in: body) }
            var content =
                unsubscribe?.apply(
                    to: original, isHTML: isHTML, isUTF8: isUTF8, isEnd: number == sections.footer, link) ?? original
            let links = TrackingPlan.links(in: content, isHTML: isHTML, isUTF8: isUTF8, limit: linksLeft)
            linksLeft -= links.count
            var edits: [Edit] = []
            let unsubscribePrefix = origin + "/u/"
            for found in links where !found.target.hasPrefix(bytes: unsubscribePrefix) {
                edits.append((found.range, link(.click, found.target)))
            }
            content = content.applying(edits)
            if isHTML, number == sections.pixel {
                content = addingPixel(to: content, isWhole: number == 0 && isLast, link)
            }
            isChanged = isChanged || content != original
            output(content)
        }
        return isChanged
    }

    /// The sections of a large body that get the pixel and the footer. A body with an unsubscribe placeholder gets no footer.
    private func findSections(in body: EditableMessage.Body) -> (pixel: Int, footer: Int?) {
        var (tagged, start, end, last): (Int?, Int?, Int?, Int) = (nil, nil, nil, 0)
        var hasPlaceholder = false
        body.forEachSection { content, number, _ in
            last = number
            hasPlaceholder =
                hasPlaceholder || unsubscribe?.hasUsablePlaceholder(in: content, isHTML: body.isHTML) == true
            guard body.isHTML else { return }
            if tagged == nil, pixelPlaceholder.flatMap(content.firstByteRange) != nil { tagged = number }
            for tag in HTMLScanner(content) {
                if tag.opens(.body) { start = start ?? number }
                if tag.closes(.body) || tag.closes(.html) && end == nil { end = number }
            }
        }
        return (tagged ?? start ?? 0, hasPlaceholder ? nil : end ?? last)
    }

    private static func links(in content: [UInt8], isHTML: Bool, isUTF8: Bool, limit: Int) -> [Link] {
        guard isHTML else { return Link.all(inText: content, isUTF8: isUTF8, limit: limit) }
        var (links, tags) = ([Link](), HTMLScanner(content))
        while links.count < limit, let tag = tags.next() {
            if let link = Link(of: tag, in: content, isUTF8: isUTF8) { links.append(link) }
        }
        return links
    }

    private func addingPixel(to html: [UInt8], isWhole: Bool, _ link: LinkMaker) -> [UInt8] {
        let pixel =
            tracksOpens ? "<img src=\"\(link(.open, ""))\" width=\"1\" height=\"1\" alt=\"\" style=\"border:0\">" : ""
        if let place = pixelPlaceholder.flatMap(html.firstByteRange) { return html.applying([(place, pixel)]) }
        guard tracksOpens else { return html }
        let body = html.htmlBody()
        let isAtTop = isPixelAtTop || !isWhole || html.count > TrackingPlan.gmailClippingThreshold
        let place = isAtTop ? body.lowerBound : body.upperBound
        return html.applying([(place..<place, pixel)])
    }
}

typealias Edit = (range: Range<Int>, text: String)

extension [UInt8] {
    /// A copy with the edits applied. An edit that overlaps an earlier one is skipped.
    func applying(_ edits: [Edit]) -> [UInt8] {
        guard !edits.isEmpty else { return self }
        var (result, position) = ([UInt8](), 0)
        result.reserveCapacity(edits.reduce(count) { $0 + $1.text.utf8.count })
        for edit in edits where edit.range.lowerBound >= position {
            result += self[position..<edit.range.lowerBound]
            result += edit.text.utf8
            position = edit.range.upperBound
        }
        result += self[position...]
        return result
    }

    /// The first occurrence of a text.
    func firstByteRange(of text: String) -> Range<Int>? { BytePattern(text).firstRange(in: self) }

    /// The content of the `body` element, or the closest equivalent in a document without one.
    func htmlBody(visitingTags visit: (HTMLScanner.Tag) -> Void = { _ in }) -> Range<Int> {
        var (start, end): (Int?, Int?) = (nil, nil)
        // Anything before the doctype would put browsers into quirks mode.
        let hasDoctype = drop { $0 <= 0x20 || $0 >= 0x80 }.starts(with: "<!doctype".utf8) { lowercased($0) == $1 }
        var afterHead = hasDoctype ? firstIndex(of: 0x3e).map { $0 + 1 } ?? 0 : 0
        // Append a `<`, so that `lastSplitPoint` is the end of the document, or the start of an unclosed comment, tag or style.
        var scanner = HTMLScanner(self + [0x3c], readsConditionalComments: false)
        while let tag = scanner.next() {
            visit(tag)
            if start == nil, tag.opens(.html) || tag.closes(.head) { afterHead = tag.range.upperBound }
            if tag.opens(.body) { start = start ?? tag.range.upperBound }
            if tag.closes(.body) || tag.closes(.html) && end == nil { end = tag.range.lowerBound }
        }
        return Swift.min(start ?? afterHead, end ?? scanner.lastSplitPoint)..<(end ?? scanner.lastSplitPoint)
    }
}
