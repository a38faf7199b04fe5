internal import AdminTypes

/// The result of one check, printed with PASS, WARN or FAIL by `doctor` and `domain check`.
struct Finding {
    var result: ExaminationAnswer.Result
    /// The columns that identify the check, such as its node and name.
    var labelCells: [String]
    var text: String
    /// A line for the operator to copy, which is never wrapped.
    var copyableLine = ""
    var isUntested = false

    static func text(_ findings: [Finding]) -> String {
        let widths = (findings.first?.labelCells.indices ?? 0..<0).map { column in
            findings.map(\.labelCells[column].count).max() ?? 0
        }
        var text = ""
        for finding in findings {
            let columns = zip(finding.labelCells, widths).map { $0 + String(repeating: " ", count: $1 - $0.count + 2) }
            let lead = "  " + columns.joined()
            let indent = String(repeating: " ", count: 4 + lead.count)
            let tone: Output.Tone = finding.result == .pass ? .good : finding.result == .warn ? .warning : .bad
            text += (finding.isUntested ? "SKIP" : Output.coloured(finding.result.rawValue.uppercased(), tone)) + lead
            text +=
                wordWrapped(finding.text, TextTable.textWrapWidth - indent.count).joined(separator: "\n" + indent)
                + "\n"
            if !finding.copyableLine.isEmpty { text += "\n  \(finding.copyableLine)\n\n" }
        }
        let failed = findings.count { $0.result == .fail }
        let warned = findings.count { $0.result == .warn }
        let count = countWithNoun(findings.count, "check")
        return text
            + "\(count): \(failed == 0 ? "none failed" : "\(failed) failed"), \(countWithNoun(warned, "warning"))\n"
    }
}
