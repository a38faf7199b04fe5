internal import Compression

package struct UnreadableFile: Error {
    package let text: String

    init(_ text: String) { self.text = text }

    static func damagedWorkbook(_ reason: String) -> UnreadableFile {
        UnreadableFile("the workbook is damaged: \(reason); save it as CSV")
    }
}

/// Limits the bytes that one file unpacks to, since a small archive can hold terabytes.
final class UnpackingBudget {
    private let limit: Int
    private var spentBytes = 0

    init(_ limit: Int) { self.limit = limit }

    func spend(_ count: Int) throws(UnreadableFile) {
        guard count <= limit - spentBytes else {
            throw UnreadableFile("it unpacks to more than \(limit >> 20) MiB; unpack it yourself, or save it as CSV")
        }
        spentBytes += count
    }
}

/// One table of an imported file: the file itself, a file of an archive, or a sheet of a workbook.
package struct Sheet {
    enum Content {
        case text([UInt8])
        case cells(SheetCells)
    }

    /// Such as a compressed workbook in an archive.
    private static let maximumArchiveDepth = 3
    private static let tableFileExtensions = [
        ".csv", ".tsv", ".tab", ".txt", ".json", ".xlsx", ".xlsm", ".xls", ".ods", ".gz", ".zip",
    ]

    /// Empty for the file itself.
    let name: String
    let content: Content

    var containsAtSign: Bool {
        switch content {
        case .text(let bytes): bytes.contains(0x40)
        case .cells(let cells): cells.containsAtSign
        }
    }

    /// Recognises the format by the content, so that it works in a pipe.
    package static func all(in bytes: [UInt8], limit: Int = 1 << 30) throws(UnreadableFile) -> [Sheet] {
        try unpack(bytes, named: "", depth: 0, UnpackingBudget(limit))
    }

    private static func unpack(_ bytes: [UInt8], named name: String, depth: Int, _ budget: UnpackingBudget)
        throws(UnreadableFile) -> [Sheet]
    {
        func path(_ inner: String) -> String { name.isEmpty ? inner : "\(name)/\(inner)" }
        guard depth <= maximumArchiveDepth,
            !bytes.dropFirst(257).starts(with: "ustar".utf8) || !bytes.prefix(100).contains(0)
        else {
            throw UnreadableFile("this is a tar archive, or has archives within archives; unpack it yourself")
        }
        guard !bytes.starts(with: [0xd0, 0xcf, 0x11, 0xe0]) else {
            throw UnreadableFile("this is an .xls workbook, or has a password; save it as .xlsx without one, or as CSV")
        }
        if bytes.starts(with: [0x1f, 0x8b]) {
            return try unpack(inflate(bytes, budget), named: name, depth: depth + 1, budget)
        }
        guard !bytes.starts(with: [0x50, 0x4b, 5, 6]) else { throw UnreadableFile("the archive is empty") }
        guard bytes.starts(with: [0x50, 0x4b, 3, 4]) else { return [Sheet(name: name, content: .text(bytes))] }
        let archive = try ZipArchive(bytes, budget)
        if let workbook = try Workbook(archive, budget) {
            return try workbook.readSheets().map { Sheet(name: path($0.name), content: .cells($0.cells)) }
        }
        var sheets: [Sheet] = []
        for file in archive.files
        where tableFileExtensions.contains(where: file.name.lowercased().hasSuffix) && !file.name.hasPrefix("__MACOSX/")
        {
            sheets += try unpack(archive.read(file), named: path(file.name), depth: depth + 1, budget)
        }
        guard !sheets.isEmpty else {
            throw UnreadableFile(
                "this is neither an .xlsx workbook nor an archive with a table; save it as .xlsx or as CSV")
        }
        return sheets
    }

    private static func inflate(_ bytes: [UInt8], _ budget: UnpackingBudget) throws(UnreadableFile) -> [UInt8] {
        let inflater = Inflater()
        var output: [UInt8] = []
        var failure: UnreadableFile?
        func take(_ piece: UnsafeRawBufferPointer) -> Bool {
            do { try budget.spend(piece.count) } catch { failure = error }
            if failure == nil { output += piece }
            return failure == nil
        }
        let isValid = stride(from: 0, to: bytes.count, by: 1 << 20).allSatisfy { start in
            bytes[start...].prefix(1 << 20).withUnsafeBytes { inflater.append($0, take) }
        }
        guard isValid, inflater.isComplete else {
            throw failure ?? UnreadableFile("the gzip data is damaged or incomplete; download it again")
        }
        return output
    }
}
