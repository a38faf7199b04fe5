/// A plain-text table. Each column is as wide as its widest cell, and columns are two spaces apart.
package struct TextTable {
    package enum ColumnAlignment { case left, right }

    /// The width at which running text wraps. Tables use the whole terminal.
    package static var textWrapWidth: Int { min(max(Output.widthLimit ?? .max, 40), 100) }
    /// With less room than this, a last cell that does not fit goes below its row.
    private static let minimumWrappedCellWidth = 40

    private var headers: [(text: String, side: ColumnAlignment)]
    private var rows: [[String]] = []

    package init(_ heads: [(String, ColumnAlignment)]) { self.headers = heads.map { (text: $0.0, side: $0.1) } }

    package mutating func add(_ cells: [String]) { rows.append(cells.map(printable)) }

    package var isEmpty: Bool { rows.isEmpty }

    package mutating func removeColumns(_ titles: Set<String>) {
        let kept = headers.indices.filter { !titles.contains(headers[$0].text) }
        rows = rows.map { row in kept.map { row[$0] } }
        headers = kept.map { headers[$0] }
    }

    private var columnWidths: [Int] {
        headers.indices.map { column in max(headers[column].text.count, rows.map { $0[column].count }.max() ?? 0) }
    }

    /// The columns that it needs without wrapping.
    package var width: Int { columnWidths.reduce(-2) { $0 + $1 + 2 } }

    package var text: String { lines.joined(separator: "\n") + "\n" }

    /// Nothing is cut. In a pipe each row is one line; on a terminal the last cell wraps.
    package var lines: [String] {
        let widths = columnWidths
        return ([headers.map(\.text)] + rows).flatMap { cells in
            let padded = cells.enumerated().map { column, cell in
                let padding = String(repeating: " ", count: widths[column] - cell.count)
                return headers[column].side == .right ? padding + cell : cell + padding
            }
            return wrap(truncatedLine(padded.last ?? "", .max), after: padded.dropLast().map { $0 + "  " }.joined()).map
            {
                truncatedLine($0, .max)
            }
        }
    }

    private func wrap(_ lastCell: String, after start: String) -> [String] {
        guard let columns = Output.widthLimit, start.count + lastCell.count > columns, headers.last?.side == .left
        else {
            return [start + lastCell]
        }
        // A dash means no value, which needs no line of its own.
        if lastCell == "-" { return [start] }
        let room = columns - start.count
        guard room >= Self.minimumWrappedCellWidth else {
            return [start] + wordWrapped(lastCell, columns - 4).map { "    " + $0 }
        }
        let indent = String(repeating: " ", count: start.count)
        return wordWrapped(lastCell, room).enumerated().map { ($0 == 0 ? start : indent) + $1 }
    }
}
