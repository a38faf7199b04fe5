import CommandSupport
import TestSupport
import Testing

@testable import Commands
@testable import ListFiles

@Suite("Tables as people and programs save them", .timeLimited)
struct FileTableTests {
    private static let plain = "address,reason\nann@example.net,Grüße\nbob@example.net,x\n"

    private func check(_ bytes: [UInt8], _ comment: Comment, encoding: String? = nil) throws {
        let list = try SuppressionList(bytes, encoding: encoding)
        #expect(list.entries.map(\.address) == ["ann@example.net", "bob@example.net"], comment)
        #expect(list.entries.map(\.reason) == ["Grüße", "x"], comment)
        #expect(list.bad.isEmpty, comment)
    }

    @Test("encodings, separators, line ends and what stands around a table make no difference")
    func forms() throws {
        let plain = Self.plain
        func utf16(_ text: String, little: Bool) -> [UInt8] {
            text.utf16.flatMap { little ? [UInt8($0 & 255), UInt8($0 >> 8)] : [UInt8($0 >> 8), UInt8($0 & 255)] }
        }
        try check(Array(plain.utf8), "UTF-8")
        try check([0xef, 0xbb, 0xbf] + Array(plain.utf8), "with its mark")
        try check(utf16("\u{feff}" + plain, little: true), "UTF-16")
        try check(utf16("\u{feff}" + plain, little: false), "UTF-16, the other order")
        try check(utf16(plain, little: true), "UTF-16 without a mark", encoding: "utf-16le")
        try check([0xef, 0xbb, 0xbf] + Array(plain.utf8), "a mark overrules the option", encoding: "cp1251")
        try check(plain.unicodeScalars.map { UInt8($0.value) }, "Windows-1252", encoding: "windows-1252")
        for (form, comment) in [
            (plain.replacing("\n", with: "\r\n"), "CRLF"), (plain.replacing("\n", with: "\r"), "CR"),
            (plain.replacing(",", with: ";"), "semicolons"), (plain.replacing(",", with: "\t"), "tabs"),
            ("Export,\n" + plain.replacing("address", with: "Courriel"), "an unknown heading below a title"),
            ("sep=;\n" + plain.replacing(",", with: ";"), "a named separator"),
            ("Suppressed addresses\n# of 2026\n\n" + plain, "a title and a comment"),
            (plain.replacing("address,reason", with: " E-Mail , REASON "), "names written otherwise"),
            (plain.replacing("\nbob", with: "\n,\n , \n\nbob") + ",,\n", "blank rows"),
            (plain.replacing("address", with: "\"Email Address\"").replacing("Grüße", with: "\"Grüße\""), "quotes"),
            ("address,reason,,\nann@example.net,Grüße,,\nbob@example.net,x,,\n", "empty columns"),
        ] {
            try check(Array(form.utf8), Comment(rawValue: comment))
        }
    }

    @Test("lists of other services are read as they are")
    func services() throws {
        let sendGrid = try SuppressionList(Array("email,reason,created\nann@example.net,550 gone,1764504007\n".utf8))
        #expect(sendGrid.entries.first?.at == "2025-11-30T12:00:07.000Z")
        let json = #"[{"created": 1764504007, "email": "ann@example.net", "reason": "550 gone", "status": "5.1.1"}]"#
        var fromJSON = try SuppressionList(Array(json.utf8)).entries.first
        fromJSON?.line += 1
        #expect(fromJSON == sendGrid.entries.first)
        let ses = """
            {"SuppressedDestinationSummaries": [{"EmailAddress": "ann@example.net", "Reason": "COMPLAINT",
            "LastUpdateTime": "2026-04-10T21:03:05.366000+00:00"}], "NextToken": null}
            """
        let entry = try #require(try SuppressionList(Array(ses.utf8)).entries.first)
        #expect(entry.address == "ann@example.net" && entry.cause == "complaint" && entry.reason == nil)
        let withFraction = ses.replacing("\"2026-04-10T21:03:05.366000+00:00\"", with: "1764504007.077")
        #expect(try SuppressionList(Array(withFraction.utf8)).entries.first?.at == "2025-11-30T12:00:07.000Z")
    }

    @Test("no exported field begins a formula, and it comes back as it was")
    func formulas() throws {
        for text in ["=1+1", "+49", "-x", "@example.org", "plain", "a,b"] {
            let field = CSV.encodeField(text)
            #expect(!"=+-@".contains(field.first ?? " "))
            let list = try SuppressionList(Array("address,reason\na@b,\(field)\n".utf8))
            #expect(list.entries.first?.reason == text)
        }
    }

    @Test("a stray quotation mark does not hide the rows up to the next one", arguments: ["5\" disk", "\"gone\""])
    func strayQuote(next: String) throws {
        let rows = "address,reason\nann@example.net,\"open\nbob@example.net,x\neve@example.net,\(next)\n"
        let error = #expect(throws: ImportFile.Malformed.self) { try SuppressionList(Array(rows.utf8)) }
        #expect(error?.line == 2)
    }

    @Test("spaces may follow a quoted field of several lines", arguments: [" ,x\n", "  \n", " "])
    func spacesAfterQuote(end: String) throws {
        let list = try SuppressionList(Array("address,reason,note\nann@example.net,\"a\nb\"\(end)".utf8))
        #expect(list.entries.map(\.reason) == ["a\nb"])
    }

    @Test("a quotation mark within text between tabs is text")
    func quotes() throws {
        let table = try ReplyTable(
            Array("code\ttext\n550\t\"Ann\" is gone\n550\t\"all \"\"of\"\" it\"\n".utf8), named: "x")
        #expect(table.replies.map(\.text) == ["\"Ann\" is gone", "all \"of\" it"])
    }

    @Test("JSON values become cells, and one that does not decode stops the import")
    func jsonValues() throws {
        let json = #"[{"a": 4323372036854775807, "b": [2.0, 0.5, true], "c": {"d": null}, "email": "a@example.net"}]"#
        let table = try FileTable(json: Array(json.utf8))
        #expect(table?.headings == ["a", "b", "c.d", "email"])
        #expect(table?.batchRows.first?.fields == ["4323372036854775807", "2, 0.5, true", "", "a@example.net"])
        #expect(throws: FileTable.Malformed.self) {
            try FileTable(json: Array(#"[{"email": "a@example.net"}, {"email": "\ud800b@example.net"}]"#.utf8))
        }
    }
}
