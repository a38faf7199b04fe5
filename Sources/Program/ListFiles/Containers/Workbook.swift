internal import Primitives

/// Reads the cell values of an `.xlsx` file (ECMA-376 Part 1, §18).
struct Workbook {
    static let workbookXMLPath = "xl/workbook.xml"

    private(set) var sheets: [(name: String, path: String)] = []
    private let archive: ZipArchive
    private let budget: UnpackingBudget
    private var sharedStrings: [String] = []
    private var formats: [CellFormat] = []
    private var uses1904DateSystem = false

    init(_ archive: ZipArchive, _ budget: UnpackingBudget) throws(UnreadableFile) {
        self.archive = archive
        self.budget = budget
        var parts: [String: (type: String, path: String)] = [:]
        try XMLReader.read("xl/_rels/workbook.xml.rels", in: archive) { event in
            guard case .start("Relationship", let attributes) = event, let id = attributes["Id"],
                let target = attributes["Target"]
            else { return }
            parts[id] = (
                attributes["Type"]?.split(atLast: "/")?.after ?? "", target.removing(prefix: "/") ?? "xl/" + target
            )
        }
        try XMLReader.read(Self.workbookXMLPath, in: archive) { event in
            switch event {
            case .start("workbookPr", let attributes) where ["1", "true"].contains(attributes["date1904"]):
                uses1904DateSystem = true
            case .start("sheet", let attributes):
                guard let part = parts[attributes["id"] ?? ""], part.type == "worksheet" else { return }
                sheets.append((attributes["name"] ?? "", part.path))
            default: break
            }
        }
        if let part = parts.values.first(where: { $0.type == "sharedStrings" }) { try readSharedStrings(part.path) }
        if let part = parts.values.first(where: { $0.type == "styles" }) { try readFormats(part.path) }
    }

    private mutating func readSharedStrings(_ path: String) throws(UnreadableFile) {
        var text = RichTextCollector()
        try XMLReader.read(path, in: archive) { event in
            if case .end("si", _) = event { sharedStrings.append(text.take()) } else { text.read(event) }
        }
    }

    private mutating func readFormats(_ path: String) throws(UnreadableFile) {
        var custom: [Int: CellFormat] = [:]
        var isForCells = false
        try XMLReader.read(path, in: archive) { event in
            if case .end("cellXfs", _) = event { isForCells = false }
            guard case .start(let name, let attributes) = event else { return }
            let id = attributes["numFmtId"].flatMap { Int($0) } ?? 0
            if name == "cellXfs" { isForCells = true }
            if name == "numFmt" { custom[id] = CellFormat(code: attributes["formatCode"] ?? "") }
            if name == "xf", isForCells { formats.append(custom[id] ?? CellFormat(builtIn: id)) }
        }
    }

    /// Converts a sheet to CSV, so that it is read exactly as its export would be.
    func sheet(_ name: String, at path: String) throws(UnreadableFile) -> Sheet {
        var (grid, text) = (SheetCSVBuilder(budget), RichTextCollector())
        var cell: (attributes: [String: String], value: String, hasFormula: Bool) = ([:], "", false)
        var defect: String?
        try XMLReader.read(path, in: archive) { event throws(UnreadableFile) in
            switch event {
            case .start("row", let attributes): try grid.beginRow(attributes["r"].flatMap { Int($0) })
            case .start("c", let attributes): cell = (attributes, "", false)
            case .end("f", _): cell.hasFormula = true
            case .end("v", let value): cell.value = value
            case .end("is", _): cell.value = text.take()
            case .end("c", _):
                let place = cell.attributes["r"] ?? ""
                if cell.hasFormula, cell.value.isEmpty, cell.attributes["t"] != "str", defect == nil {
                    defect =
                        "the formula in \(name)!\(place) has no result yet; open and save the workbook in a spreadsheet program"
                }
                try grid.add(cell.value.isEmpty ? "" : cellText(cell.value, cell.attributes), at: place)
            default: text.read(event)
            }
        }
        return Sheet(name: name, text: try grid.csv(), isConvertedToUTF8: true, unreadableReason: defect)
    }

    private func cellText(_ stored: String, _ attributes: [String: String]) throws(UnreadableFile) -> String {
        switch attributes["t"] ?? "n" {
        case "s":
            guard let index = Int(stored), sharedStrings.indices.contains(index) else {
                throw .damagedWorkbook("it lacks a cell's text")
            }
            return sharedStrings[index]
        case "b": return stored == "0" || stored == "false" ? "FALSE" : "TRUE"
        case "d": return stored.replacing(bytes: "T", with: " ")
        case "n":
            let style = attributes["s"].flatMap { Int($0) } ?? 0
            return (formats.indices.contains(style) ? formats[style] : .number).text(
                of: stored, startsIn1904: uses1904DateSystem)
        default: return stored
        }
    }
}

/// Joins the runs of a string, without its phonetic hints.
private struct RichTextCollector {
    private var text = ""
    private var isPhonetic = false

    mutating func read(_ event: XMLReader.Event) {
        switch event {
        case .start("rPh", _): isPhonetic = true
        case .end("rPh", _): isPhonetic = false
        case .end("t", let run) where !isPhonetic: text += run
        default: break
        }
    }

    /// Decodes escapes such as `_x000D_` (§22.9.2.19).
    mutating func take() -> String {
        defer { text = "" }
        guard text.contains(bytes: "_x") else { return text }
        return text.replacing(/_x([0-9A-Fa-f]{4})_/) { match in
            UInt32(match.1, radix: 16).flatMap(Unicode.Scalar.init).map(String.init) ?? String(match.0)
        }
    }
}

/// Collects the cells of a sheet, which omits the empty ones, as rows of equal width.
private struct SheetCSVBuilder {
    private static let maximumRows = 1 << 23

    private let budget: UnpackingBudget
    private var bytes: [UInt8] = []
    private var rows: [(end: Int, width: Int)] = []

    init(_ budget: UnpackingBudget) { self.budget = budget }

    mutating func beginRow(_ given: Int?) throws(UnreadableFile) {
        let number = given ?? rows.count + 1
        guard number > rows.count, number <= Self.maximumRows else {
            throw .damagedWorkbook("row \(number) is out of order")
        }
        try budget.spend(number - rows.count)
        rows += repeatElement((end: bytes.count, width: 0), count: number - rows.count)
    }

    /// - Parameter place: Such as `AB12`; empty for the next cell.
    mutating func add(_ value: String, at place: String) throws(UnreadableFile) {
        let letters = place.utf8.prefix(3).prefix { (0x41...0x5a).contains($0) }
        guard let width = rows.last?.width,
            case let column = letters.isEmpty ? width + 1 : letters.reduce(0, { $0 * 26 + Int($1 - 0x40) }),
            column > width
        else { throw .damagedWorkbook("the cell \(place) is out of order") }
        guard !value.isEmpty || letters.isEmpty else { return }
        try budget.spend(column - width + value.utf8.count)
        bytes += repeatElement(0x2c, count: column - max(1, width))
        bytes += "\"\(value.replacing(bytes: "\"", with: "\"\""))\"".utf8
        rows[rows.count - 1] = (bytes.count, column)
    }

    func csv() throws(UnreadableFile) -> [UInt8] {
        let widest = rows.map(\.width).max() ?? 0
        try budget.spend(widest * rows.count { $0.width > 0 })
        var (csv, start) = ([UInt8](), 0)
        for (end, width) in rows {
            csv += bytes[start..<end]
            if width > 0 { csv += repeatElement(0x2c, count: widest - width) }
            csv.append(0x0a)
            start = end
        }
        return csv
    }
}
