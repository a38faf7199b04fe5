internal import Primitives
internal import SMTP

/// How one recipient's copy of a message is changed: tracking links, a pixel, and the means to unsubscribe.
package struct TrackingPlan: Sendable {
    package typealias LinkMaker = (TrackingToken.Kind, _ detail: String) -> String

    /// For each body. The limit bounds how much a message can grow.
    private static let maximumLinks = 1000
    /// Gmail clips HTML after about 102 kB, and the pixel with it.
    private static let clippedSize = 90_000

    package var opens = false
    package var isPixelAtTop = false
    /// Text that marks the pixel's place.
    package var pixelTag: String?
    package var clicksInHTML = false
    package var clicksInText = false
    package var unsubscribe: UnsubscribeLinks?

    package init() {}

    package var isEmpty: Bool { !opens && !clicksInHTML && !clicksInText && unsubscribe == nil }

    /// - Parameters:
    ///   - message: With CRLF line ends, and not dot-stuffed.
    ///   - messageID: Added unless the message has one.
    ///   - origin: How every URL from `link` starts.
    package func apply(to message: [UInt8], messageID: String?, origin: String, link: LinkMaker) -> [UInt8] {
        var message = message
        if unsubscribe?.replacesHeader == true {
            HeaderSection.remove(UnsubscribeLinks.fieldNames.map { Array($0.utf8) }, fromStuffed: &message)
        }
        let editable = EditableMessage(message)
        guard !editable.isProtected else { return message }
        var fields = ""
        if let messageID, !editable.has(field: "message-id") { fields += "Message-ID: \(messageID)\r\n" }
        if let unsubscribe, !UnsubscribeLinks.fieldNames.contains(where: editable.has) {
            // Never folded: some relays refold it and break the signature (RFC 8058 §3.1, §4).
            fields += "List-Unsubscribe: <\(link(.unsubscribe, unsubscribe.list))>\r\n"
            fields += "List-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n"
        }
        return Array(fields.utf8)
            + editable.edited { body in
                let isUTF8 = body.charset == "utf-8"
                let content =
                    unsubscribe?.apply(to: body.content, isHTML: body.isHTML, isUTF8: isUTF8, link) ?? body.content
                // In ISO 2022, any ASCII byte can be half of a character.
                let tracksClicks = (body.isHTML ? clicksInHTML : clicksInText) && !body.charset.hasPrefix("iso-2022")
                var edits: [Edit] = []
                for found in tracksClicks ? TrackingPlan.links(in: content, isHTML: body.isHTML, isUTF8: isUTF8) : []
                where !found.target.hasPrefix(bytes: origin + "/u/") {
                    edits.append((found.range, link(.click, found.target)))
                }
                let tracked = content.applying(edits)
                return body.isHTML ? addingPixel(to: tracked, link) : tracked
            }
    }

    private static func links(in content: [UInt8], isHTML: Bool, isUTF8: Bool) -> [Link] {
        guard isHTML else { return Array(Link.all(inText: content, isUTF8: isUTF8).prefix(maximumLinks)) }
        var links: [Link] = []
        for tag in HTMLScanner(content) where links.count < maximumLinks {
            if let link = Link(of: tag, in: content, isUTF8: isUTF8) { links.append(link) }
        }
        return links
    }

    private func addingPixel(to html: [UInt8], _ link: LinkMaker) -> [UInt8] {
        let pixel = opens ? "<img src=\"\(link(.open, ""))\" width=\"1\" height=\"1\" alt=\"\" style=\"border:0\">" : ""
        if let place = pixelTag.flatMap({ html.places(of: $0).first }) { return html.applying([(place, pixel)]) }
        guard opens else { return html }
        let body = html.htmlBody
        let place = isPixelAtTop || html.count > TrackingPlan.clippedSize ? body.lowerBound : body.upperBound
        return html.applying([(place..<place, pixel)])
    }
}

typealias Edit = (range: Range<Int>, text: String)

extension [UInt8] {
    /// Edits that overlap an earlier one are skipped.
    func applying(_ edits: [Edit]) -> [UInt8] {
        guard !edits.isEmpty else { return self }
        var (result, position) = ([UInt8](), 0)
        for edit in edits where edit.range.lowerBound >= position {
            result += self[position..<edit.range.lowerBound]
            result += edit.text.utf8
            position = edit.range.upperBound
        }
        result += self[position...]
        return result
    }

    /// The occurrences of a short text.
    func places(of text: String) -> [Range<Int>] {
        let pattern = Array(text.utf8)
        var (places, position) = ([Range<Int>](), 0)
        while let first = pattern.first, let start = self[position...].firstIndex(of: first) {
            position = start + 1
            guard self[start...].starts(with: pattern) else { continue }
            position = start + pattern.count
            places.append(start..<position)
        }
        return places
    }

    /// What lies inside the `body` element, or the nearest that a document without one has.
    var htmlBody: Range<Int> {
        var (start, end): (Int?, Int?) = (nil, nil)
        // Anything before the doctype would put browsers into quirks mode.
        let hasDoctype = drop { $0 <= 0x20 || $0 >= 0x80 }.starts(with: "<!doctype".utf8) { lowercase($0) == $1 }
        var afterHead = hasDoctype ? firstIndex(of: 0x3e).map { $0 + 1 } ?? 0 : 0
        for tag in HTMLScanner(self) {
            switch tag.name {
            case "html", "/head": if start == nil { afterHead = tag.range.upperBound }
            case "body": start = start ?? tag.range.upperBound
            case "/body": end = tag.range.lowerBound
            case "/html": end = end ?? tag.range.lowerBound
            default: break
            }
        }
        return Swift.min(start ?? afterHead, end ?? count)..<(end ?? count)
    }
}
