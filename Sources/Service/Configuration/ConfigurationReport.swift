/// An error or warning about a configuration file, worded for the operator.
package struct ConfigurationProblem: Error, Hashable, Sendable, CustomStringConvertible {
    /// The key, such as `smtp.listeners[0].address`; empty for the file as a whole.
    package var path: String
    /// Counted from 1; 0 if the problem is not on a particular line.
    package var line: Int
    package var text: String

    package init(path: String, line: Int, text: String) {
        self.path = path
        self.line = line
        self.text = text
    }

    package var description: String {
        (path.isEmpty ? "" : path + ": ") + (line > 0 ? "line \(line): " : "") + text
    }
}

/// Collects all errors and warnings about a file, so that one check reports them all.
///
/// It is a class because all sections of the file append to the same report. It lives only during one call of
/// `Configuration.read`.
final class ConfigurationReport {
    var errors: [ConfigurationProblem] = []
    var warnings: [ConfigurationProblem] = []
    var upgradeNotes: [ConfigurationProblem] = []

    func addError(_ path: String, _ place: JSON5.TextPosition?, _ text: String) {
        errors.append(ConfigurationProblem(path: path, line: place?.line ?? 0, text: text))
    }

    func addWarning(_ path: String, _ place: JSON5.TextPosition?, _ text: String) {
        warnings.append(ConfigurationProblem(path: path, line: place?.line ?? 0, text: text))
    }

    func addUpgradeNote(_ path: String, _ place: JSON5.TextPosition?, _ text: String) {
        upgradeNotes.append(ConfigurationProblem(path: path, line: place?.line ?? 0, text: text))
    }
}

/// The known name with the smallest edit distance to a mistyped word; nil if none is close enough for a typo.
package func closestMatch(_ word: String, of known: [String], edits: Int = 2) -> String? {
    // Skip long words: edit distance costs the product of both lengths, and no known name is this long.
    guard word.utf8.count <= 255 else { return nil }
    // In a short word, two edits make another word.
    let limit = max(word.count > 4 ? edits : 1, word.count / 3)
    let scored = known.map { (name: $0, distance: editDistance(word.lowercased(), $0.lowercased())) }
    guard let best = scored.min(by: { $0.distance < $1.distance }), best.distance <= limit else { return nil }
    return best.name
}

/// The Damerau-Levenshtein distance (optimal string alignment), in which swapping two adjacent letters is one edit.
private func editDistance(_ a: String, _ b: String) -> Int {
    let a = Array(a.utf8)
    let b = Array(b.utf8)
    guard !a.isEmpty, !b.isEmpty else { return max(a.count, b.count) }
    var rows = [Array(0...b.count)]
    for i in 1...a.count {
        var row = [i]
        for j in 1...b.count {
            var best = min(row[j - 1] + 1, rows[i - 1][j] + 1, rows[i - 1][j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1))
            if i > 1, j > 1, a[i - 1] == b[j - 2], a[i - 2] == b[j - 1] { best = min(best, rows[i - 2][j - 2] + 1) }
            row.append(best)
        }
        rows.append(row)
    }
    return rows[a.count][b.count]
}
