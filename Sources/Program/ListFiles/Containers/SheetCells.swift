/// The cells of a workbook's sheet that are not empty, as people see them. Columns without any are left out.
struct SheetCells: RowSource {
    enum CellType {
        case text, number
        /// Such as `#N/A`.
        case error
        /// A formula whose result was not saved. It has no text.
        case uncalculated
    }

    fileprivate struct Cell {
        var row: Int32
        var column: Int16
        var type: CellType
        var text: Range<Int32>
    }

    /// The position of each column in the sheet, from 1.
    let columnNumbers: [Int]
    /// The rows with an `@` that a filter or a person has hidden.
    let hiddenRows: Set<Int32>
    /// By row, with indices into `columnNumbers`. Of two cells in one place, the later one counts.
    fileprivate let cells: [Cell]
    fileprivate let text: [UInt8]

    var endIndex: Int { cells.count }
    var containsAtSign: Bool { text.contains(0x40) }

    func rows(from cursor: inout RowCursor, limit: Int) -> (rows: [FileTable.Row], unfinished: Int?) {
        var rows: [FileTable.Row] = []
        while rows.count < limit, cursor.index < cells.count {
            var row = FileTable.Row(
                line: Int(cells[cursor.index].row), fields: Array(repeating: "", count: columnNumbers.count),
                types: Array(repeating: .text, count: columnNumbers.count))
            while cursor.index < cells.count, case let cell = cells[cursor.index], cell.row == row.line {
                row.fields[Int(cell.column)] = String(
                    decoding: text[Int(cell.text.lowerBound)..<Int(cell.text.upperBound)], as: UTF8.self)
                row.types[Int(cell.column)] = cell.type
                cursor.index += 1
            }
            rows.append(row)
        }
        return (rows, nil)
    }

    /// Such as `AB12`.
    static func place(column: Int, row: Int) -> String {
        var (letters, rest) = ([UInt8](), column)
        while rest > 0 {
            letters.insert(0x41 + UInt8((rest - 1) % 26), at: 0)
            rest = (rest - 1) / 26
        }
        return String(decoding: letters, as: UTF8.self) + String(row)
    }
}

/// Collects a sheet's cells in the order of its file.
struct SheetCellCollector {
    private typealias Place = (column: Int, row: Int)

    private static let maximumRows = 1 << 23
    /// `ZZZ`
    private static let maximumColumns = 18_278

    private let budget: UnpackingBudget
    private var cells: [SheetCells.Cell] = []
    private var text: [UInt8] = []
    private var last: Place = (0, 0)
    private var hiddenRows: Set<Int32> = []
    private var rowsWithAddress: Set<Int32> = []
    private var mergedRanges: [(first: Place, last: Place)] = []

    init(_ budget: UnpackingBudget) { self.budget = budget }

    mutating func beginRow(_ given: Int?, isHidden: Bool) throws(UnreadableFile) {
        let number = given ?? last.row + 1
        guard number > last.row, number <= Self.maximumRows else {
            throw .damagedWorkbook("row \(number) is out of order")
        }
        last = (0, number)
        if isHidden { hiddenRows.insert(Int32(number)) }
    }

    /// - Parameter name: Such as `AB12`; empty for the next cell.
    mutating func add(_ value: String, _ type: SheetCells.CellType, at name: String) throws(UnreadableFile) {
        let column = Self.place(named: name[...])?.column ?? last.column + 1
        guard last.row > 0, column > last.column, column <= Self.maximumColumns else {
            throw .damagedWorkbook("the cell \(name) is out of order")
        }
        last.column = column
        let value = FileTable.trimmed(value).utf8
        guard !value.isEmpty || type == .uncalculated else { return }
        // The budget also keeps the offsets within 32 bits.
        try budget.spend(value.count)
        let range = Int32(text.count)..<Int32(text.count + value.count)
        text += value
        cells.append(.init(row: Int32(last.row), column: Int16(column), type: type, text: range))
        if value.contains(0x40) { rowsWithAddress.insert(Int32(last.row)) }
    }

    /// - Parameter range: Such as `B2:B4`.
    mutating func merge(_ range: String) {
        let corners = range.split(separator: ":").compactMap(Self.place)
        if corners.count == 2 { mergedRanges.append((corners[0], corners[1])) }
    }

    consuming func finish() throws(UnreadableFile) -> SheetCells {
        let columns = Set(cells.lazy.map(\.column)).sorted()
        var rows: [Int32] = []
        for cell in cells where cell.row != rows.last { rows.append(cell.row) }
        // Readers get each row with all columns.
        try budget.spend(rows.count * columns.count)
        let covered = try coveredCells(rows: rows, columns: columns)
        if !covered.isEmpty {
            cells += covered
            cells.sort { $0.row < $1.row }
        }
        for index in cells.indices {
            let column = cells[index].column
            cells[index].column = Int16(columns.count(ofLeading: { $0 < column }))
        }
        return SheetCells(
            columnNumbers: columns.map { Int($0) }, hiddenRows: hiddenRows.intersection(rowsWithAddress), cells: cells,
            text: text)
    }

    /// Copies the first cell of each merged range to its other places. A title is not copied along its row, where it would look like
    /// a header.
    private func coveredCells(rows: [Int32], columns: [Int16]) throws(UnreadableFile) -> [SheetCells.Cell] {
        var covered: [SheetCells.Cell] = []
        for (first, last) in mergedRanges {
            let index = cells.count(ofLeading: { (Int($0.row), Int($0.column)) < (first.row, first.column) })
            guard var cell = cells.dropFirst(index).first, cell.row == first.row, cell.column == first.column else {
                continue
            }
            let span = columns.dropFirst(columns.count(ofLeading: { $0 < first.column })).prefix { $0 <= last.column }
            for row in rows.dropFirst(rows.count(ofLeading: { $0 < first.row })).prefix(while: { $0 <= last.row }) {
                try budget.spend(MemoryLayout<SheetCells.Cell>.stride * max(1, span.count))
                for column in rowsWithAddress.contains(row) ? span : span.prefix(1) {
                    (cell.row, cell.column) = (row, column)
                    covered.append(cell)
                }
            }
        }
        return covered
    }

    private static func place(named name: Substring) -> Place? {
        let letters = name.utf8.prefix(3).prefix { (0x41...0x5a).contains($0) }
        guard !letters.isEmpty else { return nil }
        return (letters.reduce(0) { $0 * 26 + Int($1 - 0x40) }, Int(name.dropFirst(letters.count)) ?? 0)
    }
}

extension Array {
    /// A binary search: all elements that match must precede the others.
    fileprivate func count(ofLeading matches: (Element) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if matches(self[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
