import Primitives
import SMTP
import TestSupport
import Testing
import Tracking

@Suite("Tracking", .timeLimited(minutes: 5))
struct TrackingTests {
    private func targets(_ html: String) -> [String] {
        let bytes = Array(html.utf8)
        return HTMLScanner(bytes).compactMap { Link(of: $0, in: bytes, isUTF8: true)?.target }
    }

    private func tracked(_ body: String, type: String = "text/html", _ change: (inout TrackingPlan) -> Void) -> String {
        var plan = TrackingPlan()
        change(&plan)
        let message = Array("Content-Type: \(type); charset=utf-8\r\n\r\n\(body)\r\n".utf8)
        let result = plan.apply(to: message, messageID: nil, origin: "https://t") { "https://t/\($0.rawValue)/\($1)" }
        return String(decoding: EditableMessage(result).bodies[0].content.dropLast(2), as: UTF8.self)
    }

    private let footer =
        "<p align=\"center\"><a style=\"color:#222222;background-color:#ffffff;padding:4px 8px;font:14px sans-serif\" "
        + "href=\"https://t/u/l\">Unsubscribe</a></p>"

    @Test("the derived text has what a reader sees, and each link's target")
    func derivedText() {
        let html = """
            <!DOCTYPE html><title>T</title><style>p{}</style><!--[if mso]><xml>96</xml><![endif]--><h1>A &amp;
            B&hellip;</h1>1 < 2<br><a href="http://a/?x&amp;y">go</a><ul><li><a href=http://b>http://b</a><li><img alt=Logo>
            """
        #expect(HTMLText(Array(html.utf8)).text == "A & B…\n\n1 < 2\ngo ( http://a/?x&y )\n\n- http://b\n- Logo")
    }

    @Test("the derived text collapses white space, except in preformatted text")
    func derivedSpaces() {
        let html = " a b  c \td <b>e</b> <pre>f g  h\n i </pre>"
        #expect(HTMLText(Array(html.utf8)).text == "a b c d e\n\nf g  h\n i ")
    }

    @Test(arguments: [
        (
            "<div style='display:none'>Sale<a href='http://a'>x</a></div><p>&Scaron;&check; it&#146;s &no;",
            "Š✓ it’s &no;"
        ),
        (
            "<span class=preview>Sale&zwnj;&nbsp;&#847; &shy;</span><p>&nbsp;</p><p>5&nbsp;kg a&zwnj;b",
            "Sale\n\n5\u{a0}kg a\u{200c}b"
        ),
        ("9<sup>99</sup> on the 1<sup>st</sup>", "9^99 on the 1st"),
        ("<ol start=3><li>a<ul><li>b</ul><li>c</ol>", "3. a\n\n- b\n\n4. c"),
        ("<div style='max-height:0;overflow:hidden'>Sale</div>Text", "Text"), ("<p hidden>Sale<p>Text", "Sale\n\nText"),
    ])
    func derivedTextIsWhatAReaderSees(html: String, text: String) { #expect(HTMLText(Array(html.utf8)).text == text) }

    @Test("every document gets an unsubscribe link that a reader sees", arguments: 0..<500 as Range<UInt64>)
    func visibleLink(seed: UInt64) {
        let pieces = [
            "<!--", "-->", "<!--[if mso]>", "<style>", "</style>", "<plaintext>", "<a href='", "<img alt='", "'>", "<",
            "</",
            "<body>", "</body>", " [leave] ", "&amp", "text",
        ]
        var random = SeededRandom(seed: seed)
        let html = tracked((0..<8).compactMap { _ in pieces.randomElement(using: &random) }.joined()) {
            $0.unsubscribe = UnsubscribeLinks(list: "l", placeholders: ["[leave]"], footer: .init())
        }
        #expect(HTMLText(Array(html.utf8)).text.contains(bytes: "https://t/u/l"), "\(html)")
    }

    @Test("a hidden element that is never closed does not hide the footer")
    func unclosedHiddenElement() {
        let hidden = "<div style='display: none'><div>preview"
        for (closing, added) in [("", "</div></div>"), ("</div></div>", "")] {
            let html = tracked("<body>text\(hidden)\(closing)</body>") {
                $0.unsubscribe = UnsubscribeLinks(list: "l", placeholders: [], footer: .init())
            }
            #expect(html == "<body>text\(hidden)\(closing)\(added)\(footer)</body>")
        }
    }

    @Test("character references are decoded once, and an unknown one stays text, as in a browser")
    func references() {
        #expect(targets("<a href='http://a/?x=1&amp;amp;y=&#50;&copy=3'>") == ["http://a/?x=1&amp;y=2&copy=3"])
        #expect(
            targets("<a href='http://a/?b&utm_source=c&flag&ids[]=1'>") == ["http://a/?b&utm_source=c&flag&ids[]=1"])
        #expect(targets("<a href='http://a/&eacute;&yuml/'>") == ["http://a/%C3%A9%C3%BF/"])
        #expect(targets("<a href='http://a/&hearts;&heartz;'>") == ["http://a/%E2%99%A5&heartz;"])
        #expect(targets("<a href='javascript:http://a'><a href='//a'>").isEmpty)
    }

    @Test("a target cannot add a header field to the redirect")
    func lineEnds() {
        #expect(targets("<a href='http://a/&#13;&#10;Set-Cookie: x'>") == ["http://a/Set-Cookie:%20x"])
    }

    @Test("Outlook's buttons are tracked, and comments are not")
    func conditionalComments() {
        let html = "<!--[if mso]><v:roundrect href='http://a/'><![endif]--><!-- <a href='http://b/'> -->"
        #expect(targets(html) == ["http://a/"])
    }

    @Test("links in plain text end before punctuation and unmatched brackets")
    func plainText() {
        let text = tracked("(see http://a/b_(c)), or <https://d/e>.", type: "text/plain") {
            $0.tracksClicksInText = true
        }
        #expect(text == "(see https://t/c/http://a/b_(c)), or <https://t/c/https://d/e>.")
    }

    @Test("the pixel goes last, but first in mail that Gmail would clip")
    func pixel() {
        #expect(tracked("<body>x</body>") { $0.tracksOpens = true }.hasPrefix("<body>x<img"))
        let long = String(repeating: "<p>filler</p>\r\n", count: 10_000)
        #expect(tracked("<body>\(long)</body>") { $0.tracksOpens = true }.hasPrefix("<body><img"))
        #expect(tracked("<!DOCTYPE html>\(long)") { $0.tracksOpens = true }.hasPrefix("<!DOCTYPE html><img"))
    }

    @Test("Postmark's placeholder is a URL inside a tag and a link outside, and is never tracked")
    func placeholders() {
        let html = tracked("<a href=\"{{{ pm:unsubscribe }}}\">x</a>{{{pm:unsubscribe}}}") {
            $0.tracksClicksInHTML = true
            $0.unsubscribe = UnsubscribeLinks(list: "l", placeholders: ["pm:unsubscribe"], footer: .init())
        }
        #expect(html == "<a href=\"https://t/u/l\">x</a><a href=\"https://t/u/l\">Unsubscribe</a>")
    }

    @Test(
        "a body of many sections gets each link, one pixel and one footer, in every encoding", .fullOnly,
        arguments: ["7bit", "base64", "quoted-printable"])
    func sections(_ encoding: String) {
        func page(link: String, pixel: String = "", footer: String = "") -> String {
            // The comments and scripts lie across the ends of the sections.
            let hidden = String(repeating: "<a href='http://hidden/'>\r\n", count: 100)
            let block = "<!--\(hidden)--><script>\(hidden)</script><a href='\(link)'>a=b</a>\r\n"
            return "<body>\(pixel)\(String(repeating: block, count: 200))\(footer)</body>\r\n"
        }
        let original = page(link: "http://a/")
        let encoded: [UInt8] =
            switch encoding {
            case "base64": Base64.encode(Array(original.utf8))
            case "quoted-printable": Array(original.replacing(bytes: "=", with: "=3D").utf8)
            default: Array(original.utf8)
            }
        let message = Array("Content-Type: text/html\r\nContent-Transfer-Encoding: \(encoding)\r\n\r\n".utf8) + encoded
        let size = 10_007
        var (plan, result) = (TrackingPlan(), [UInt8]())
        (plan.tracksOpens, plan.tracksClicksInHTML) = (true, true)
        plan.unsubscribe = UnsubscribeLinks(list: "l", placeholders: ["[leave]"], footer: .init())
        let pieces = RawMessage(pieceCount: message.count / size + 1) {
            Array(message.dropFirst($0 * size).prefix(size))
        }
        plan.apply(to: pieces, messageID: nil, origin: "https://t", link: { "https://t/\($0.rawValue)/\($1)" }) {
            result += $0
        }
        let expected = page(
            link: "https://t/c/http://a/",
            pixel: "<img src=\"https://t/o/\" width=\"1\" height=\"1\" alt=\"\" style=\"border:0\">",
            footer: footer)
        let isExpected = EditableMessage(result).bodies[0].content.elementsEqual(expected.utf8)
        #expect(isExpected)
    }

    @Test("the limits on links apply to a large body as a whole, and a late placeholder prevents the footer")
    func sectionLimits() {
        let line = "http://a/ " + String(repeating: "x", count: 500) + "\r\n"
        let body = String(repeating: line, count: 2000) + String(repeating: "[leave]\r\n", count: 101)
        let text = tracked(body, type: "text/plain") {
            $0.tracksClicksInText = true
            $0.unsubscribe = UnsubscribeLinks(list: "l", placeholders: ["[leave]"], footer: .init())
        }
        let counts = ["https://t/c/", "https://t/u/l", "[leave]", "Unsubscribe"].map {
            text.split(bytes: $0, omittingEmptySubsequences: false).count - 1
        }
        #expect(counts == [1000, 100, 0, 0])
    }

    @Test("a pattern is found after a partial match that overlaps it")
    func overlappingPattern() {
        #expect(BytePattern("aabaac").firstRange(in: Array("aaabaabaacx".utf8)) == 4..<10)
        #expect(BytePattern("ab").firstRange(in: Array("abb".utf8), from: 1) == nil)
    }

    /// Quadratic work on these would take hours.
    @Test(
        "hostile documents take linear time",
        arguments: [
            "<", "<a ", "<a href='", "<!--", "<!-- -", "<script></scrip", "http://", "&#", "pm:unsubscribe", "<a x=y",
        ])
    func linearTime(_ piece: String) {
        let body = String(repeating: piece + "\r\n", count: scaled(500, full: 100_000))
        for type in ["text/html", "text/plain"] {
            let result = tracked(body, type: type) {
                ($0.tracksOpens, $0.tracksClicksInHTML, $0.tracksClicksInText) = (true, true, true)
                $0.unsubscribe = UnsubscribeLinks(list: "l", placeholders: ["pm:unsubscribe"], footer: .init())
            }
            #expect(result.utf8.count < body.utf8.count + 100_000)
        }
    }

    @Test("a link opens with any of the keys, and with no changed character")
    func tokens() {
        let (old, new) = (
            [UInt8](repeating: 1, count: TrackingKeys.keySize), [UInt8](repeating: 2, count: TrackingKeys.keySize)
        )
        let token = TrackingToken(
            .click, message: MessageID(ULID(high: 1, low: 2)), user: "shop", recipient: "a@b",
            linkOrListName: "http://c/")
        let path = TrackingKeys([old]).path(for: token)
        #expect(TrackingKeys([old, new]).token(at: "/prefix" + path) == token)
        #expect(TrackingKeys([new]).token(at: path) == nil)
        // The last character may have unused bits.
        for index in 1..<path.utf8.count - 1 {
            var bytes = Array(path.utf8)
            bytes[index] = bytes[index] == 0x41 ? 0x42 : 0x41
            #expect(TrackingKeys([old]).token(at: String(decoding: bytes, as: UTF8.self)) == nil)
        }
    }
}
