internal import Primitives

/// Formats a rate with one decimal below 10, and as a whole number otherwise.
package func formatRate(_ value: Double) -> String {
    if value > 0, value < 9.95 {
        let tenths = Int((value * 10).rounded())
        return "\(tenths / 10).\(tenths % 10)"
    }
    return groupedDigits(clampedInteger(value))
}

package func countWithNoun(_ count: Int, _ one: String, _ many: String? = nil) -> String {
    "\(groupedDigits(count)) \(count == 1 ? one : many ?? one + "s")"
}

/// Joins the parts with ` · `, and starts a new line when a part would exceed the table width.
package func joinedAndWrapped(_ parts: [String], lead: String, indent: String) -> [String] {
    var lines = [lead]
    for (index, part) in parts.enumerated() {
        let separator = index == 0 ? "" : " · "
        if let last = lines.last, last.count + separator.count + part.count <= TextTable.textWrapWidth {
            lines[lines.count - 1] += separator + part
        } else {
            lines.append(indent + part)
        }
    }
    return lines
}

/// Wraps a text at spaces into lines of at most `width` characters.
package func wordWrapped(_ text: String, _ width: Int) -> [String] {
    var lines = [""]
    for word in printable(text).split(separator: " ", omittingEmptySubsequences: false) {
        let last = lines[lines.count - 1]
        if last.isEmpty {
            lines[lines.count - 1] = String(word)
        } else if last.count + 1 + word.count <= width {
            lines[lines.count - 1] += " " + word
        } else {
            lines.append(String(word))
        }
    }
    return lines
}

/// Formats a duration in its largest unit, for a table cell: `8s`, `12m`, `3h`, `2d`.
package func briefDuration(_ seconds: Double) -> String {
    let whole = Int(max(0, min(seconds, 1e9)).rounded())
    if whole < 60 { return "\(whole)s" }
    if whole < 3600 { return "\(whole / 60)m" }
    return whole < 86400 ? "\(whole / 3600)h" : "\(whole / 86400)d"
}

package func formatList(_ names: [String]) -> String { names.joinedAsList() }

/// A final line that names the nodes that did not respond; empty if all did.
package func unresponsiveNodesLine(_ silent: [String]) -> String {
    silent.isEmpty ? "" : "no response from: \(silent.joined(separator: ", "))\n"
}

/// The nearest integer, within ±10¹⁸. Configured limits and prices can be larger than `Int` allows.
package func clampedInteger(_ value: Double) -> Int { value.isNaN ? 0 : Int(min(max(value, -1e18), 1e18).rounded()) }
