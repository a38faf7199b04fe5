internal import ListFiles

/// A file that the reader accepts must be readable to its end, because an import changes things while it reads.
func fuzzImportedTable(_ bytes: [UInt8]) throws(Broken) {
    guard let sheets = try? Sheet.all(in: bytes, limit: 4 << 20) else { return }
    for content in ImportFile.RecordKind.allCases {
        guard let file = try? ImportFile(sheets, of: content, ImportOptions()) else { continue }
        let hasConsent = file.columnInterpretations.contains { $0.consent != nil }
        var isDecided = true
        do {
            try file.forEachRow { if $0.skipReason == nil, hasConsent, $0.consent == nil { isDecided = false } }
        } catch {
            throw Broken("an accepted file fails later: \(error)")
        }
        try expect(isDecided, "a row has no consent, although the file has a column for it")
    }
}
