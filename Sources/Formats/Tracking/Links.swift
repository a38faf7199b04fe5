internal import Primitives
internal import SMTP

/// An HTTP or HTTPS link in a message's body.
package struct Link: Hashable, Sendable {
    /// The position of the URL in the body.
    package let range: Range<Int>
    /// The URL that a browser would open, in ASCII.
    package let target: String

    /// The limit for a URL, in bytes. A longer one would produce a tracking link that some clients truncate.
    private static let maximumLength = 2000
    /// The providers' HTML attributes that turn off click tracking for a link, with the required value; nil matches any value.
    private static let noTrackAttributes: [(name: String, value: String?)] = [
        ("data-baton-no-track", nil), ("clicktracking", "off"), ("disable-tracking", "true"), ("data-pm-no-track", nil),
        ("ses:no-track", nil),
    ]

    /// Nil unless the URL is an absolute HTTP or HTTPS URL within `maximumLength`, and is either ASCII or in a UTF-8 body.
    private init?(_ url: [UInt8], at range: Range<Int>, isUTF8: Bool) {
        // Trims and removes white space as the URL Standard does (§4.4).
        var url = url.drop { $0 <= 0x20 }
        while url.last ?? .max <= 0x20 { url.removeLast() }
        url.removeAll { $0 == 9 || $0 == 10 || $0 == 13 }
        guard url.count <= Link.maximumLength, Link.hasScheme(url), isUTF8 || url.allSatisfy({ $0 < 0x80 }) else {
            return nil
        }
        var ascii: [UInt8] = []
        ascii.reserveCapacity(url.count)
        for byte in url {
            if byte > 0x20 && byte < 0x7f {
                ascii.append(byte)
            } else {
                ascii += [0x25, hexadecimalDigit(byte >> 4), hexadecimalDigit(byte & 15)]
            }
        }
        (self.range, target) = (range, String(decoding: ascii, as: UTF8.self))
    }

    private static func hasScheme(_ text: ArraySlice<UInt8>) -> Bool {
        ["http://", "https://"].contains {
            text.count > $0.utf8.count && text.starts(with: $0.utf8) { lowercased($0) == $1 }
        }
    }

    /// The link of an `a` or `area` element, or of a VML shape.
    package init?(of tag: HTMLScanner.Tag, in html: [UInt8], isUTF8: Bool) {
        guard tag.opens(.a) || tag.opens(.area) || Link.isVMLShape(tag, in: html),
            let href = tag.value(of: "href", in: html), href.count <= 2 * Link.maximumLength
        else { return nil }
        for attribute in tag.attributes(in: html) where attribute.value != href {
            for (name, value) in Link.noTrackAttributes where attribute.isNamed(name, in: html) {
                if value.map({ html.spells($0, at: attribute.value) }) ?? true { return nil }
            }
        }
        self.init(CharacterReferences.decoded(html[href]), at: href, isUTF8: isUTF8)
    }

    private static func isVMLShape(_ tag: HTMLScanner.Tag, in html: [UInt8]) -> Bool {
        // Even the shortest tag has three bytes.
        guard html[tag.range.lowerBound + 2] == UInt8(ascii: ":") else { return false }
        let name = tag.name(in: html)
        return name.hasPrefix("v:") && name != "v:imagedata" && name != "v:fill"
    }

    /// The links of a plain text, without the punctuation and brackets around them.
    package static func all(inText text: [UInt8], isUTF8: Bool, limit: Int = .max) -> [Link] {
        var (links, position) = ([Link](), 0)
        while links.count < limit, let start = text[position...].firstIndex(where: { lowercased($0) == 0x68 }) {
            position = start + 1
            guard hasScheme(text[start...]) else { continue }
            position = text[start...].firstIndex { $0 <= 0x20 || $0 == 0x3c || $0 == 0x3e || $0 == 0x22 } ?? text.count
            var url = text[start..<position]
            // Skip non-ASCII URLs: in languages written without spaces, text may follow a URL directly, so its end is uncertain.
            guard url.count <= maximumLength, url.allSatisfy({ $0 < 0x80 }) else { continue }
            var unmatched: [UInt8: Int] = [
                0x29: url.count { $0 == 0x29 } - url.count { $0 == 0x28 },
                0x5d: url.count { $0 == 0x5d } - url.count { $0 == 0x5b },
            ]
            while let last = url.last, ".,;:!?'*".utf8.contains(last) || unmatched[last, default: 0] > 0 {
                unmatched[url.removeLast()]? -= 1
            }
            if let link = Link(Array(url), at: url.indices, isUTF8: isUTF8) { links.append(link) }
        }
        return links
    }
}
