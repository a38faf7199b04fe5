internal import CZip

/// A ZIP archive in memory, read by libzip.
final class ZipArchive {
    private static let maximumFiles = 10_000

    private(set) var names: [String] = []
    // Unsafe: libzip reads this copy until `deinit` has closed the archive.
    private let buffer: UnsafeMutableRawBufferPointer
    private var archive: OpaquePointer?
    private var files: [String: (index: UInt64, size: UInt64)] = [:]
    private let budget: UnpackingBudget

    init(_ bytes: [UInt8], _ budget: UnpackingBudget) throws(UnreadableFile) {
        self.budget = budget
        buffer = .allocate(byteCount: bytes.count, alignment: 1)
        bytes.withUnsafeBytes { buffer.copyMemory(from: $0) }
        if let source = zip_source_buffer_create(buffer.baseAddress, UInt64(buffer.count), 0, nil) {
            archive = zip_open_from_source(source, ZIP_RDONLY, nil)
            if archive == nil { zip_source_free(source) }
        }
        guard let archive else {
            throw UnreadableFile(
                "the archive or workbook is damaged or incomplete; download it again, or save it as CSV")
        }
        let count = zip_get_num_entries(archive, 0)
        guard count <= Self.maximumFiles else {
            throw UnreadableFile("the archive has more than \(Self.maximumFiles) files; unpack the one to import")
        }
        for index in 0..<UInt64(clamping: count) {
            var status = zip_stat_t()
            guard zip_stat_index(archive, index, 0, &status) == 0, let name = status.name.map(String.init(cString:)),
                files.updateValue((index, status.size), forKey: name) == nil
            else { throw UnreadableFile("the archive's directory is damaged; unpack the file to import") }
            names.append(name)
        }
    }

    deinit {
        if let archive { zip_discard(archive) }
        buffer.deallocate()
    }

    func has(_ name: String) -> Bool { files[name] != nil }

    func read(_ name: String) throws(UnreadableFile) -> [UInt8] {
        var bytes: [UInt8] = []
        try read(name) { bytes += $0 }
        return bytes
    }

    func read(_ name: String, _ take: (ArraySlice<UInt8>) throws(UnreadableFile) -> Void) throws(UnreadableFile) {
        guard let archive, let (index, size) = files[name] else { throw .damagedWorkbook("it lacks \(name)") }
        try budget.spend(Int(clamping: size))
        guard let file = zip_fopen_index(archive, index, 0) else {
            throw UnreadableFile("\(name): \(String(cString: zip_strerror(archive))); unpack it yourself")
        }
        defer { zip_fclose(file) }
        var piece = [UInt8](repeating: 0, count: 64 << 10)
        var rest = Int(size)
        while case let count = Int(zip_fread(file, &piece, UInt64(piece.count))), count != 0 {
            rest -= count
            guard count > 0, rest >= 0 else {
                throw UnreadableFile("\(name) in the archive is damaged; download it again")
            }
            try take(piece[..<count])
        }
    }
}
