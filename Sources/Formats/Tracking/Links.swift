internal import Primitives

/// An HTTP or HTTPS link in a message's body.
package struct Link: Hashable, Sendable {
    /// The position of the URL in the body.
    package let range: Range<Int>
    /// The URL that a browser would open, in ASCII.
    package let target: String

    /// The limit for a URL, in bytes. A longer one would produce a tracking link that some clients truncate.
    private static let maximumLength = 2000
    /// The providers' HTML attributes that turn off click tracking for a link, with the required value; nil matches any value.
    private static let exemptions: [String: String?] = [
        "data-baton-no-track": nil, "clicktracking": "off", "disable-tracking": "true", "data-pm-no-track": nil,
        "ses:no-track": nil,
    ]
    /// The named character references that are common in URLs and text, apart from `legacyReferences`.
    private static let references: [String: Unicode.Scalar] = [
        "apos": "'", "num": "#", "equals": "=", "sol": "/",
        "quest": "?", "colon": ":", "percnt": "%", "plus": "+", "comma": ",", "period": ".", "lowbar": "_",
        "commat": "@", "ndash": "–", "mdash": "—", "lsquo": "‘", "rsquo": "’", "sbquo": "‚", "ldquo": "“", "rdquo": "”",
        "bdquo": "„", "lsaquo": "‹", "rsaquo": "›", "hellip": "…", "bull": "•", "euro": "€", "trade": "™", "larr": "←",
        "rarr": "→", "oelig": "œ", "scaron": "š", "ensp": "\u{2002}", "emsp": "\u{2003}", "thinsp": "\u{2009}",
        "zwnj": "\u{200c}", "zwj": "\u{200d}",
    ]

    /// The references that also work without a semicolon: those of U+00A0 to U+00FF in order, and a few more.
    private static let legacyReferences: [String: Unicode.Scalar] = Dictionary(
        uniqueKeysWithValues: zip(latin1Names.split(whereSeparator: \.isWhitespace), UInt8(0xa0)...0xff).map {
            (String($0), Unicode.Scalar($1))
        }
    ).merging([
        "amp": "&", "AMP": "&", "lt": "<", "LT": "<", "gt": ">", "GT": ">", "quot": "\"", "QUOT": "\"", "COPY": "©",
        "REG": "®",
    ]) { $1 }
    private static let latin1Names = """
        nbsp iexcl cent pound curren yen brvbar sect uml copy ordf laquo not shy reg macr deg plusmn sup2 sup3 acute
        micro para middot cedil sup1 ordm raquo frac14 frac12 frac34 iquest Agrave Aacute Acirc Atilde Auml Aring
        AElig Ccedil Egrave Eacute Ecirc Euml Igrave Iacute Icirc Iuml ETH Ntilde Ograve Oacute Ocirc Otilde Ouml
        times Oslash Ugrave Uacute Ucirc Uuml Yacute THORN szlig agrave aacute acirc atilde auml aring aelig ccedil
        egrave eacute ecirc euml igrave iacute icirc iuml eth ntilde ograve oacute ocirc otilde ouml divide oslash
        ugrave uacute ucirc uuml yacute thorn yuml
        """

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
            text.count > $0.utf8.count && text.starts(with: $0.utf8) { lowercase($0) == $1 }
        }
    }

    /// The link of an `a` or `area` element, or of a VML shape.
    package init?(of tag: HTMLScanner.Tag, in html: [UInt8], isUTF8: Bool) {
        guard tag.name == "a" || tag.name == "area" || tag.name.hasPrefix("v:") && tag.name != "v:imagedata",
            tag.name != "v:fill", let href = tag["href"],
            href.count <= 2 * Link.maximumLength, let url = Link.decoded(html[href])
        else { return nil }
        for attribute in tag.attributes {
            guard let wanted = Link.exemptions[attribute.name] else { continue }
            if wanted.map({ html[attribute.value].map(lowercase).elementsEqual($0.utf8) }) ?? true { return nil }
        }
        self.init(url, at: href, isUTF8: isUTF8)
    }

    /// The links of a plain text, without the punctuation and brackets around them.
    package static func all(inText text: [UInt8], isUTF8: Bool, limit: Int = .max) -> [Link] {
        var (links, position) = ([Link](), 0)
        while links.count < limit, let start = text[position...].firstIndex(where: { lowercase($0) == 0x68 }) {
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

    /// Decodes the character references of an attribute value (HTML Standard, §13.2.5.72); nil if one is unknown here.
    static func decoded(_ value: ArraySlice<UInt8>, keepingUnknown: Bool = false) -> [UInt8]? {
        let text = Array(value)
        guard text.firstIndex(of: 0x26, from: 0) != nil else { return text }
        var (result, rest) = ([UInt8](), value)
        while let byte = rest.popFirst() {
            guard byte == 0x26 else {
                result.append(byte)
                continue
            }
            let start = rest.startIndex - 1
            let scalar = rest.first == 0x23 ? numericReference(&rest) : namedReference(&rest)
            guard scalar != nil || keepingUnknown else { return nil }
            if let scalar { result += scalar.utf8 } else { result += value[start..<rest.startIndex] }
        }
        return result
    }

    private static func numericReference(_ rest: inout ArraySlice<UInt8>) -> Unicode.Scalar? {
        let isHexadecimal = rest.dropFirst().first.map(lowercase) == 0x78
        let digits = rest.dropFirst(isHexadecimal ? 2 : 1).prefix {
            (0x30...0x39).contains($0) || isHexadecimal && (0x61...0x66).contains(lowercase($0))
        }
        guard !digits.isEmpty else { return "&" }
        rest = rest[digits.endIndex...]
        if rest.first == 0x3b { rest.removeFirst() }
        // Reject 0x80 to 0x9f, which browsers read as Windows-1252 characters instead of these code points.
        return UInt32(String(decoding: digits, as: UTF8.self), radix: isHexadecimal ? 16 : 10)
            .flatMap { $0 == 0 || (0x80...0x9f).contains($0) ? nil : Unicode.Scalar($0) }
    }

    private static func namedReference(_ rest: inout ArraySlice<UInt8>) -> Unicode.Scalar? {
        let name = rest.prefix { (0x30...0x39).contains($0) || (0x61...0x7a).contains(lowercase($0)) }
        let next = rest[name.endIndex...].first
        let text = String(decoding: name.prefix(32), as: UTF8.self)
        guard next == 0x3b, !name.isEmpty else {
            guard next != 0x3d, let scalar = legacyReferences[text] else { return "&" }
            rest = rest[name.endIndex...]
            return scalar
        }
        rest = rest[(name.endIndex + 1)...]
        return legacyReferences[text] ?? references[text]
    }
}
