internal import ClusterHistory
internal import Primitives

/// A report as a self-contained SVG chart, with one stacked bar per row.
struct ReportChart {
    static let maximumRows = 62
    private static let (leftMargin, maximumBarWidth, rowHeight) = (190, 640, 22)

    private let answer: ReportAnswer

    init(_ answer: ReportAnswer) { self.answer = answer }

    var svg: String {
        let rows = answer.rows.prefix(ReportChart.maximumRows)
        let most = max(1, rows.map { barSegments($0).reduce(0) { $0 + $1.count } }.max() ?? 1)
        let height = 74 + rows.count * ReportChart.rowHeight
        var title = "Recipients\(answer.provider.map { " at \($0)" } ?? "") by \(answer.by), "
        title += "\(answer.since.prefix(10)) to \(answer.until.prefix(10))"
        if rows.count < answer.rowCount {
            title += " (the first \(rows.count) of \(groupedDigits(answer.rowCount)) rows)"
        }
        var text = """
            <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 960 \(height)" role="img" font-family="system-ui, sans-serif" font-size="13">
            <title>\(title.xmlEscaped)</title>
            <style>.d{fill:#2f7d5b}.b{fill:#c0392b}.w{fill:#d9a441}.o{fill:#8a94a3}.c{fill:#7b61b5}text{fill:#1b1f24}.s{fill:#667080}
            @media(prefers-color-scheme:dark){text{fill:#e6e9ee}.s{fill:#96a0b0}}</style>
            <text x="8" y="22" font-size="16" font-weight="600">\(title.xmlEscaped)</text>

            """
        var x = 8
        for (name, label) in [
            ("d", "delivered"), ("w", "waiting"), ("b", "bounced"), ("o", "suppressed"), ("c", "cancelled"),
        ] {
            text += "<rect class=\"\(name)\" x=\"\(x)\" y=\"36\" width=\"10\" height=\"10\"/>"
            text += "<text class=\"s\" x=\"\(x + 15)\" y=\"46\">\(label)</text>\n"
            x += 30 + label.count * 7
        }
        for (index, row) in rows.enumerated() {
            let y = 62 + index * ReportChart.rowHeight
            let name = row.key.isEmpty ? "(none)" : row.key
            text += "<text x=\"\(ReportChart.leftMargin - 8)\" y=\"\(y + 12)\" text-anchor=\"end\">"
            text += "\(truncatedLine(printable(name), 26).xmlEscaped)</text>"
            var x = Double(ReportChart.leftMargin)
            for part in barSegments(row) where part.count > 0 {
                let width = Double(part.count) / Double(most) * Double(ReportChart.maximumBarWidth)
                text +=
                    "<rect class=\"\(part.name)\" x=\"\(formatOneDecimal(x))\" y=\"\(y)\" width=\"\(formatOneDecimal(max(width, 0.5)))\" height=\"16\"/>"
                x += width
            }
            let sum = barSegments(row).reduce(0) { $0 + $1.count }
            text += "<text class=\"s\" x=\"\(formatOneDecimal(x + 6))\" y=\"\(y + 12)\">\(groupedDigits(sum))</text>\n"
        }
        return text + "</svg>\n"
    }

    private func barSegments(_ row: ReportAnswer.Row) -> [(name: String, count: Int)] {
        [("d", row.delivered), ("w", row.waiting), ("b", row.bounced), ("o", row.suppressed), ("c", row.cancelled)]
    }

    private func formatOneDecimal(_ value: Double) -> String { "\((value * 10).rounded() / 10)" }
}
