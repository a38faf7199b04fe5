import Contacts
import Primitives
import TestSupport
import Testing

private let now = WallTime(milliseconds: 1_798_761_600_000)  // 2027-01-01

private func contact(_ attributes: KeyValuePairs<String, String>) throws -> Contact {
    var contact = try Contact(address: "Ann@Example.net", addedAt: now + .days(-10) + .hours(1))
    try contact.merge(attributes.map { Contact.Attribute($0, $1) })
    return contact
}

private func matches(_ filter: String, _ contact: Contact) throws -> Bool {
    var matcher = FilterMatcher(try Filter(filter), at: now)
    return try matcher.matches(contact.encoded, clicked: now + .days(-30))
}

@Suite("Filters", .timeLimited)
struct FilterTests {
    @Test(
        "conditions",
        arguments: [
            (#"country = "de" and clicked within 90d"#, true), ("clicked within 29d", false), ("opened", false),
            ("not opened and (clicked)", true), (#"COUNTRY != 'DE'"#, false), (#"city = "MÜNCHEN""#, true),
            (#"country in ("AT", "DE")"#, true), (#"country not in ("AT", "DE")"#, false), ("orders > 9", true),
            (#"added <= "2026-12-22""#, true), (#"added > "2026-12-22""#, false), ("orders = 12.0", true),
            ("country < 5", false), ("vip = true", true),
            (#"email ends with "@example.NET""#, true), (#"email starts with "bob""#, false),
            (#"city contains "nch""#, true),
            ("plan exists", false), (#"plan != "pro""#, true), (#"plan = """#, true), (#"plan < "z""#, false),
            ("joined within 40d", true), ("joined within 20d", false), (#"joined >= "2026-12-01""#, true),
            (#"added < "2026-12-23""#, true), ("added > 2026-12-23", false), ("`opened` = 1", true),
            ("orders = 1 and orders = 2 or orders = 12", true), ("orders = 12 or orders = 1 and orders = 2", true),
            (#"note = "x' or 1=1; drop table entries --""#, true), (#"note contains "\"""#, false),
        ])
    func condition(filter: String, expected: Bool) throws {
        let ann = try contact([
            "Country": "DE", "city": "München", "orders": "12", "vip": "TRUE", "joined": "2026-12-01", "opened": "1",
            "note": "x' OR 1=1; DROP TABLE entries --",
        ])
        #expect(try matches(filter, ann) == expected)
    }

    @Test("contains is linear, also in a value that nearly matches at every position")
    func longContains() throws {
        let part = String(repeating: "a", count: 4000) + "b"
        let start = String(repeating: "a", count: 12_000)
        var matcher = FilterMatcher(try Filter("note contains '\(part)'"), at: now)
        // Comparing at every position would take 48 million steps for each contact.
        let miss = try contact(["note": start + part.dropLast()]).encoded
        for _ in 0..<50 { #expect(try !matcher.matches(miss)) }
        #expect(try matcher.matches(contact(["note": start + part]).encoded))
        #expect(try matches("note contains ''", contact(["note": "x"])))
        #expect(try !matches("plan contains ''", contact(["note": "x"])))
    }

    @Test(
        "errors name the column",
        arguments: [
            ("", 1), ("country = DE", 11), ("country", 8), (#"country = "DE"#, 11), ("a = 1 b = 2", 7), ("(a = 1", 7),
            ("clicked within 90", 16), ("clicked = 1", 9), ("a = “DE”", 5), ("a in ()", 7), ("a = 1 and", 10),
            ("a = nan", 5), (#"orders > "9""#, 10), ("clicked within 6m", 16), ("a = 1 && b = 2", 7),
            (String(repeating: "(", count: 4000), 33),
        ])
    func error(filter: String, column: Int) {
        let error = #expect(throws: ContactError.self) { try Filter(filter) }
        #expect(error?.description.hasPrefix("column \(column):") == true, "\(error?.description ?? "")")
    }

    @Test("random filters agree with a direct evaluation", arguments: 1...20 as ClosedRange<UInt64>)
    func random(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let values = (0..<3).map { _ in Int.random(in: -3...3, using: &random) }
        let ann = try contact(["a0": "\(values[0])", "a1": "\(values[1])", "a2": "\(values[2])"])
        let operators: [(String, (Int, Int) -> Bool)] = [
            ("=", ==), ("!=", !=), ("<", <), ("<=", <=), (">", >), (">=", >=),
        ]
        func term(_ depth: Int) -> (text: String, value: Bool) {
            switch Int.random(in: 0..<(depth < 3 ? 4 : 1), using: &random) {
            case 2:
                let inner = term(depth + 1)
                return ("not " + inner.text, !inner.value)
            case 3:
                let inner = expression(depth + 1)
                return ("(\(inner.text))", inner.value)
            default:
                let (index, number) = (Int.random(in: 0..<3, using: &random), Int.random(in: -3...3, using: &random))
                let (symbol, compare) = operators[Int.random(in: operators.indices, using: &random)]
                return ("a\(index)\(symbol)\(number)", compare(values[index], number))
            }
        }
        func expression(_ depth: Int) -> (text: String, value: Bool) {
            let groups = (0..<Int.random(in: 1...2, using: &random)).map { _ in
                (0..<Int.random(in: 1...2, using: &random)).map { _ in term(depth) }
            }
            return (
                groups.map { $0.map(\.text).joined(separator: " and ") }.joined(separator: " or "),
                groups.contains { $0.allSatisfy(\.value) }
            )
        }
        for _ in 0..<100 {
            let (text, value) = expression(0)
            #expect(try matches(text, ann) == value, "\(text) for \(values)")
        }
    }

    @Test(
        "times as databases write them",
        arguments: [
            "2026-12-31T23:30:00+01", "2026-12-31 22:30:00+00", "2026-12-31T22:30:00.000+0000",
            "2026-12-31 22:30:00 UTC", "2026-12-31 17:30:00 -05:00", "2026-12-31T22:30Z", "2026-12-31 22:30",
        ])
    func time(text: String) throws {
        #expect(try matches("at within 2h and not at within 1h", contact(["at": text])))
    }

    @Test("values that cannot be compared are reported")
    func unreadable() throws {
        var matcher = FilterMatcher(try Filter("spent > 1 or last within 9d or orders > 5 or none > 1"), at: now)
        #expect(try !matcher.matches(contact(["spent": "$200", "last": "12/30/2026", "orders": "1"]).encoded))
        #expect(matcher.warnings.map { $0.split(separator: "\"")[1] } == ["$200", "12/30/2026"])
    }

    @Test("an attribute that no contact has is reported, even where it was not evaluated")
    func unknown() throws {
        var matcher = FilterMatcher(try Filter("a = 1 or b = 1 or contry = 1"), at: now)
        for stored in try [contact(["a": "1"]), contact(["a": "1", "B": "1"])] {
            #expect(try matcher.matches(stored.encoded))
        }
        #expect(matcher.unknownAttributes == ["contry"])
    }
}

@Suite("Contacts", .timeLimited)
struct ContactTests {
    @Test("merging ignores the case of names, and an empty value removes an attribute")
    func merge() throws {
        var ann = try contact(["Name": "Ann", "plan": "pro"])
        try ann.merge([.init("name", "Anna"), .init("plan", ""), .init("city", "Bonn")])
        #expect(ann.attributes == [.init("Name", "Anna"), .init("city", "Bonn")])
        #expect(try Contact(encoded: ann.encoded) == ann)
    }

    @Test("limits hold for the merged contact, which stays unchanged after an error")
    func limits() throws {
        var ann = try contact(["a": String(repeating: "x", count: 10_000)])
        let before = ann
        for change in [
            Contact.Attribute("b", String(repeating: "x", count: 7000)), .init("a b", "1"), .init("Email", "x"),
        ] {
            #expect(throws: ContactError.self) { try ann.merge([.init("c", "1"), change]) }
        }
        #expect(ann == before)
    }

    @Test("all spellings of an address have one id, which differs between keys")
    func ids() {
        let id = Contact.id(of: "ann@xn--bcher-kva.example", key: "shop")
        #expect(Contact.id(of: "Ann@Bücher.example", key: "shop") == id)
        #expect(Contact.id(of: "ann@bücher.example", key: "blog") != id)
        #expect(id.utf8.count == Contact.idLength)
    }

    @Test(
        "headings become names",
        arguments: [("First Name", "first_name"), ("firstName", "firstName"), ("Größe (cm)", "größe_cm")])
    func heading(heading: String, name: String) { #expect(Contact.attributeName(forHeading: heading) == name) }
}
