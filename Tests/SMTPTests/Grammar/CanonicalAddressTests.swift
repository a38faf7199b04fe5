import Primitives
import SMTP
import TestSupport
import Testing

@Suite("The canonical form of an address", .timeLimited)
struct CanonicalAddressTests {
    @Test("case, punycode, composition and invisible characters make no difference", arguments: 0..<scaled(5, full: 50))
    func variants(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let invisibles: [Unicode.Scalar] = ["\u{200b}", "\u{feff}", "\u{ad}", "\u{200e}", "\u{202c}", "\u{2060}"]
        for address in [
            "ann@bücher.example", "ANN@BÜCHER.example", "ann@bu\u{308}cher.example", "Ann@XN--bcher-kva.example",
        ] {
            var scalars = Array(address.unicodeScalars)
            for _ in 0..<random.next() % 3 {
                scalars.insert(invisibles[Int(random.next() % 6)], at: Int(random.next() % UInt64(scalars.count + 1)))
            }
            let variant = String(String.UnicodeScalarView(scalars))
            #expect(canonicalAddress(variant) == "ann@xn--bcher-kva.example")
            #expect(Set(spellings(of: variant)).isSuperset(of: [variant.lowercased(), "ann@bücher.example"]))
        }
    }

    @Test("different mailboxes stay different")
    func differences() {
        let addresses = [
            "ann@example.net", "a.nn@example.net", "ann+x@example.net", "änn@example.net", "ann@faß.example",
            "ann@fass.example",
            "\u{647}\u{200c}\u{627}@example.net", "\u{647}\u{627}@example.net",
        ]
        #expect(Set(addresses.map { canonicalAddress($0) }).count == addresses.count)
    }
}
