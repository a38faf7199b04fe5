internal import Contacts
internal import Primitives

/// A filter is rejected with a place, or it and its negation disagree about a contact. No stored bytes cause a trap.
func fuzzFilter(_ bytes: [UInt8]) throws(Broken) {
    let (text, now) = (String(decoding: bytes, as: UTF8.self), WallTime(milliseconds: 1_800_000_000_000))
    func matches(_ filter: String, _ contact: [UInt8]) -> Bool? {
        guard var matcher = (try? Filter(filter)).map({ FilterMatcher($0, at: now) }) else { return nil }
        return try? matcher.matches(contact, clicked: now)
    }
    let isReadable = (try? Contact(encoded: bytes)) != nil
    try expect(
        (matches("added within 1d or a within 1d or a > 1 or a contains 'ä'", bytes) != nil) == isReadable,
        "the matcher and the decoder disagree about a contact")
    do { _ = try Filter(text) } catch {
        return try expect(error.description.hasPrefix("column") || text.utf8.count > 4096, "an error has no place")
    }
    guard var contact = try? Contact(address: "ann@example.net", addedAt: now),
        (try? contact.merge([.init("a", "Ärger"), .init("n", "-1.5"), .init("d", "2026-12-01")])) != nil
    else { throw Broken("the sample contact is invalid") }
    // The negation may exceed the limits.
    guard let negation = matches("not (\(text))", contact.encoded) else { return }
    try expect(matches(text, contact.encoded) == !negation, "a filter agrees with its negation")
}
