package import Configuration
package import Primitives

/// An edit of a configuration's text must have the same effect as on its value, and keep every comment.
func fuzzConfigurationEdits(_ bytes: [UInt8]) throws(Broken) {
    guard var file = try? ConfigurationEditor(bytes) else { return }
    var random = SeededRandom(seed: bytes.reduce(0) { $0 &* 31 &+ UInt64($1) })
    for _ in 0..<(isLarge(bytes) ? 1 : 6) { try editAtRandom(&file, &random) }
}

package func editAtRandom(_ file: inout ConfigurationEditor, _ random: inout SeededRandom) throws(Broken) {
    let comments = file.comments
    let expected: JSON
    do {
        expected = try edit(file[""] ?? .null, at: [], &file, &random)
    } catch {
        throw Broken("an edit failed: \(error)")
    }
    try expect(file.has("", expected), "expected \(String(decoding: expected.bytes, as: UTF8.self))")
    try expect(file.comments == comments, "the comments have changed")
}

/// Makes one change in or below `value`, and returns what the value should be afterwards: `.absent` if it was removed.
private func edit(
    _ value: JSON, at steps: [String], _ file: inout ConfigurationEditor, _ random: inout SeededRandom
) throws -> JSON {
    let values: [JSON] = [
        .number(7), .text("\"// é\n\\"), .texts(["/*", String(repeating: "x", count: 120)]), ["a-b": true],
    ]
    let (path, new) = (steps.joined(separator: "."), values.randomElement(using: &random) ?? .null)
    let descends = steps.isEmpty || Int.random(in: 0..<4, using: &random) > 0
    switch value {
    case .members(var members) where descends:
        let usable = members.map(\.name).filter { !$0.isEmpty && !$0.contains(bytes: ".") }
        let key = (usable + ["new"]).randomElement(using: &random) ?? ""
        guard let index = members.firstIndex(where: { $0.name == key }) else {
            try file.set((steps + [key, "inner"]).joined(separator: "."), to: new)
            return value.adding(key, ["inner": new] as JSON)
        }
        members[index].value = try edit(members[index].value, at: steps + [key], &file, &random)
        return .members(members)
    case .list(var items) where descends:
        let index = Int.random(in: 0...items.count, using: &random)
        if index == items.count || Bool.random(using: &random) {
            try file.insert(new, into: path, at: index)
            items.insert(new, at: index)
        } else {
            items[index] = try edit(items[index], at: steps + ["\(index)"], &file, &random)
            if case .absent = items[index] { items.remove(at: index) }
        }
        return .list(items)
    default:
        let removes = Bool.random(using: &random)
        if removes { try file.remove(path) } else { try file.set(path, to: new) }
        return removes ? .absent : new
    }
}
