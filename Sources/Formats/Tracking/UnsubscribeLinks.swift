internal import Primitives

/// Puts a recipient's unsubscribe link into a body, in place of the providers' placeholders or as a footer.
package struct UnsubscribeLinks: Sendable {
    /// The footer for a body without a placeholder. In both `text` and `html`, `<% words %>` marks the link, as at SendGrid.
    package struct Footer: Sendable {
        package var text: String?
        package var html: String?

        package init(text: String? = nil, html: String? = nil) { (self.text, self.html) = (text, html) }
    }

    package static let fieldNames = ["list-unsubscribe", "list-unsubscribe-post"]
    /// The most links per body. Further placeholders are only removed, which bounds how much a message can grow.
    private static let maximumLinks = 100

    package var list: String
    /// The placeholders' names, without the braces or angle brackets and the spaces around them.
    package var placeholders: [String]
    package var footer: Footer?
    /// Whether the message's own `List-Unsubscribe` field has a placeholder or no link, so that Baton replaces it.
    package var replacesHeader = false
    /// Whether Baton composed the message. If so, the links are inserted even if its text looks like OpenPGP data.
    package var isComposedByBaton = false
    private var linksLeft = UnsubscribeLinks.maximumLinks

    package init(list: String, placeholders: [String], footer: Footer?) {
        (self.list, self.placeholders, self.footer) = (list, placeholders, footer)
    }

    /// Inserts the links into one section of a body. Call it for each section in turn.
    ///
    /// - Parameter isEnd: Whether this section gets the footer. It is left out if `hasUsablePlaceholder` finds a link
    ///   in the section.
    mutating func apply(to body: [UInt8], isHTML: Bool, isUTF8: Bool, isEnd: Bool, _ link: TrackingPlan.LinkMaker)
        -> [UInt8]
    {
        let filled = fillPlaceholders(body, isHTML: isHTML, link)
        guard isEnd, let footer, !hasUsablePlaceholder(in: body, isHTML: isHTML) else { return filled }
        var hidden = HiddenElementTracker()
        let end = isHTML ? filled.htmlBody { hidden.update(with: $0, in: filled) }.upperBound : filled.count
        let text = footer.text(isHTML: isHTML, isUTF8: isUTF8, link(.unsubscribe, list))
        return filled.applying([(end..<end, hidden.endTags + text)])
    }

    /// Whether the body has a placeholder that will become a usable link: visible, and not followed by text that extends the URL.
    func hasUsablePlaceholder(in body: [UInt8], isHTML: Bool) -> Bool {
        guard !placeholders.isEmpty else { return false }
        let text = isHTML ? visiblePart(of: body) : body
        return placeholders.map(BytePattern.init).contains { pattern in
            var position = 0
            while let place = pattern.firstRange(in: text, from: position) {
                position = Self.withDelimiters(place, in: text).upperBound
                guard let next = text[position...].first, next > 0x20, next < 0x80 else { return true }
                if "?#.,;:!)]<>|*'\"".utf8.contains(next) || text[position...].starts(with: "&nbsp;".utf8) {
                    return true
                }
            }
            return false
        }
    }

    /// The text outside hidden elements, plus the `href` of each link that has visible text or an image.
    private func visiblePart(of html: [UInt8]) -> [UInt8] {
        var (visible, scanner) = ([UInt8](), HTMLScanner(html, readsConditionalComments: false))
        var (target, hidden) = (Range<Int>?.none, HiddenElementTracker())
        func addTarget() { if let range = target.take() { visible += html[range] + [0x20] } }
        func add(_ range: Range<Int>) {
            guard !hidden.isOpen else { return }
            if target != nil {
                let text = CharacterReferences.decoded(html[range])
                let scalars = String(decoding: text, as: UTF8.self).unicodeScalars.lazy.map(\.properties)
                if scalars.contains(where: { !$0.isWhitespace && !$0.isDefaultIgnorableCodePoint }) { addTarget() }
            }
            visible += html[range]
        }
        while let tag = scanner.next(text: add) {
            visible.append(0x20)
            if hidden.update(with: tag, in: html) { continue }
            if placeholders.contains(where: {
                $0.utf8.count == tag.range.count && $0.utf8.elementsEqual(html[tag.range])
            }) {
                // An application's own placeholder may look like a tag.
                add(tag.range)
            } else if tag.element == .a {
                target = tag.value(of: "href", in: html)
            } else if tag.opens(.img) {
                addTarget()
            }
        }
        return visible
    }

    private mutating func fillPlaceholders(_ body: [UInt8], isHTML: Bool, _ link: TrackingPlan.LinkMaker) -> [UInt8] {
        guard !placeholders.isEmpty else { return body }
        let patterns = placeholders.map(BytePattern.init)
        // Keep only the next occurrence of each placeholder: a list of all occurrences could be many times larger than the body.
        var upcoming = patterns.map { $0.firstRange(in: body) }
        var (result, position, tags) = ([UInt8](), 0, HTMLScanner(isHTML ? body : []))
        var tag = tags.next()
        while let index = upcoming.indices.min(by: {
            upcoming[$0]?.lowerBound ?? .max < upcoming[$1]?.lowerBound ?? .max
        }),
            let place = upcoming[index]
        {
            upcoming[index] = patterns[index].firstRange(in: body, from: place.upperBound)
            let (name, range) = (placeholders[index], Self.withDelimiters(place, in: body))
            guard range.lowerBound >= position else { continue }
            result += body[position..<range.lowerBound]
            position = range.upperBound
            guard linksLeft > 0 else { continue }
            linksLeft -= 1
            let isGlobal = name == "%unsubscribe_url%" || name.contains(bytes: "asm_global")
            let url = link(.unsubscribe, isGlobal ? MailingList.wildcardName : list)
            while let current = tag, current.range.upperBound <= range.lowerBound { tag = tags.next() }
            // In HTML text (outside a tag), these placeholders become a whole `<a>` element instead of a bare URL.
            let isLink = name == "pm:unsubscribe" || name.hasPrefix(bytes: "<%asm")
            let isInText = isHTML && tag?.range.contains(range.lowerBound) != true
            result += (isLink && isInText ? "<a href=\"\(url)\">Unsubscribe</a>" : url).utf8
        }
        return result + body[position...]
    }

    private static func withDelimiters(_ place: Range<Int>, in body: [UInt8]) -> Range<Int> {
        var (start, end) = (place.lowerBound, place.upperBound)
        func absorb(_ before: String, _ after: String) -> Bool {
            guard body[..<start].suffix(before.utf8.count).elementsEqual(before.utf8),
                body[end...].starts(with: after.utf8)
            else { return false }
            (start, end) = (start - before.utf8.count, end + after.utf8.count)
            return true
        }
        if body[place].starts(with: "%asm".utf8) { _ = absorb("<", ">") || absorb("&lt;", "&gt;") }
        if body[place].starts(with: "pm:".utf8) {
            _ = ["{{{ ", "{{{", "{{ ", "{{"].contains { before in
                [" }}}", "}}}", " }}", "}}"].contains { absorb(before, $0) }
            }
        }
        // Also replace a preceding scheme, which HTML editors add to a placeholder that is typed into their link dialog.
        _ = absorb("http://", "") || absorb("https://", "")
        return start..<end
    }
}

extension UnsubscribeLinks.Footer {
    /// Sets both the text colour and the background colour, so that the link is readable on any message background.
    private static let style = "color:#222222;background-color:#ffffff;padding:4px 8px;font:14px sans-serif"

    fileprivate func text(isHTML: Bool, isUTF8: Bool, _ url: String) -> String {
        // Use the application's footer only if the body's charset can represent it: the body is UTF-8, or the footer is ASCII.
        let own = (isHTML ? html : text).flatMap { isUTF8 || $0.utf8.allSatisfy { $0 < 0x80 } ? $0 : nil } ?? ""
        let halves = own.split(bytes: "<%", maxSplits: 1, omittingEmptySubsequences: false)
        let rest = halves.last?.split(bytes: "%>", maxSplits: 1, omittingEmptySubsequences: false) ?? []
        guard halves.count == 2, rest.count == 2 else {
            guard isHTML else { return "\r\nUnsubscribe: \(url)\r\n" }
            return "<p align=\"center\"><a style=\"\(Self.style)\" href=\"\(url)\">Unsubscribe</a></p>"
        }
        let words = rest[0].trimmingScalars { $0 == " " }
        let link = isHTML ? "<a href=\"\(url)\">\(words.isEmpty ? "Unsubscribe" : words)</a>" : url
        let lines = (halves[0] + link + rest[1]).replacing(bytes: "\r\n", with: "\n").replacing(
            bytes: "\n", with: "\r\n")
        return isHTML ? lines : "\r\n" + lines + "\r\n"
    }
}
