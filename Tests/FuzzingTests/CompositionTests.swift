import MailAPI
import Node
import Primitives
import SMTP
import Templates
import TestSupport
import Testing
import Tracking

/// Nodes of different versions compare digests and content hashes, and delivered links must keep working. So an optimisation of
/// composing must change no byte. After an intended change to messages, record only `messages` again.
@Suite(.timeLimited) struct CompositionTests {
    private static let elements = """
        html head body template a a a A area img input br sup td th p P h1 h6 h7 ul ol blockquote blockquotes hr pre \
        table div tr li dt dd section header footer span v:rect V:fill o:p aé
        """.split(bytes: " ")
    private static let attributes = [
        " href='https://a.example/?x={{name}}&amp;y'", " HREF = http://b.example/é", " href=\"{{unsubscribe_url}}\"",
        " href=https://c.example/", " href", " hidden", " style='Display : None'", " style='text-decoration:none'",
        " style='max-height:0;overflow:hidden'", " style='margin:0'", " alt='a > b'", " start=7", "/", " =", " ",
        " clicktracking=OFF", " clicktracking=on", " data-pm-no-track",
    ]
    private static let texts = [
        "{{name}}", "{{{name}}}", "{{#if name}}x{{/if}}", "{{unsubscribe_url}}", "one two  three ", "9", "\n", "\r\n",
        "\r",
        "\n--x\n", "\n- y", "\nContent-ID: 1\n", "\n\tboundary=1\n", "\n.", "=", "&nbsp;&zwnj;&shy;", "&amp", "ü",
        " { ", "% ",
        "<", "<!-- <p> -->", "<!--[if mso]>", "<!doctype html>", "<STYLE>a<p></style >", "<title><a></title>",
        String(repeating: "long ", count: 200),
    ]
    private static let names = ["Ann", "", "Zoë & Co", "<a href='http://d.example/'>", "'><plaintext>", "<!--"]

    private let keys = TrackingKeys([Array(1...UInt8(TrackingKeys.keySize))])

    @Test func randomTemplatesGiveTheRecordedBytes() throws {
        var (messages, digests, sketches) = ([UInt8](), [UInt8](), [UInt8]())
        for seed in 0..<150 as Range<UInt64> {
            var random = SeededRandom(seed: seed)
            let mail = try randomMail(&random)
            let writer = try MessageWriter(mail, boundary: "=_test")
            let composed = Array(AnyIterator(writer.next).joined())
            var sketch = ContentSketch(header: composed)
            sketch.add(composed)
            sketches += String(sketch.contentHash).utf8
            digests += mail.digest()
            messages += track(composed, try #require(mail.trackingPlan), pieceSize: pick([61, 500, 1 << 20], &random))
        }
        #expect(hexadecimal(SHA256.hash(messages)).prefix(16) == "ffa4d11b1a1d9c5a")
        #expect(hexadecimal(SHA256.hash(digests)).prefix(16) == "d74df19cd27a122a")
        #expect(hexadecimal(SHA256.hash(sketches)).prefix(16) == "aa6f9944f7cc557a")
    }

    /// Unlike `randomElement`, this does not depend on the version of Swift.
    private func pick<Item>(_ items: [Item], _ random: inout SeededRandom) -> Item {
        items[Int(random.next() % UInt64(items.count))]
    }

    private func randomMail(_ random: inout SeededRandom) throws -> MailRequest {
        var html = ""
        for _ in 0..<16 {
            html += pick(Self.texts, &random) + pick(["<", "<", "</"], &random) + pick(Self.elements, &random)
            while random.chance(0.5) { html += pick(Self.attributes, &random) }
            html += ">"
        }
        let content = TemplateContent(
            dialect: pick([.baton, .sendgrid, .ses], &random), subject: "For {{name}}", html: html)
        let bulk = BulkMail(from: "Shop <shop@example.com>", list: "news", template: "issue", content, layout: nil)
        var call = try bulk.makeMailCall(
            to: "ann@example.net", [("name", .text(pick(Self.names, &random)))], maximumSize: 1 << 20)
        try call.planTracking(TrackingDefaults(tracksOpens: random.chance(0.8), tracksClicks: random.chance(0.8)))
        return try call.messages[0].get()
    }

    private func track(_ message: [UInt8], _ plan: TrackingPlan, pieceSize: Int) -> [UInt8] {
        func link(_ kind: TrackingToken.Kind, _ detail: String) -> String {
            let id = MessageID(ULID(high: 1, low: 2))
            let token = TrackingToken(kind, message: id, user: "shop", recipient: "a@b", linkOrListName: detail)
            return "https://t.example" + keys.path(for: token)
        }
        let pieces = RawMessage(pieceCount: message.count / pieceSize + 1) {
            Array(message.dropFirst($0 * pieceSize).prefix(pieceSize))
        }
        var result: [UInt8] = []
        plan.apply(to: pieces, messageID: nil, origin: "https://t.example", link: link) { result += $0 }
        return result
    }
}
