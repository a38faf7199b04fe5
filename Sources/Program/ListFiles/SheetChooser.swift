internal import CommandSupport
internal import Contacts
internal import Primitives

extension ImportFile {
    /// Throws `UnansweredImportQuestions` if the choice of the sheet or its meaning is in doubt.
    package init(_ sheets: [Sheet], of content: RecordKind, _ options: ImportOptions) throws {
        self = try SheetChooser(sheets: sheets, content: content, options: options).read()
    }
}

/// Chooses the sheet of a workbook, or the file of an archive, that is imported, and compares it with the others.
private struct SheetChooser {
    let sheets: [Sheet]
    let content: ImportFile.RecordKind
    let options: ImportOptions

    func read() throws -> ImportFile {
        let sheet = try choose()
        var file = try examine(sheet)
        var questions = file.questions
        if content == .contacts, options.obeysOtherSheets != false {
            let optOuts = try optOuts(of: file, besides: sheet)
            if options.obeysOtherSheets == nil, !optOuts.isEmpty { questions.append(Self.question(about: optOuts)) }
            file.idsOptedOutElsewhere = Set(optOuts.keys)
        }
        guard questions.isEmpty else { throw UnansweredImportQuestions(tables: [(nil, "", questions)]) }
        return file
    }

    private func choose() throws -> Sheet {
        let names = sheets.prefix(50).map(\.name).joined(separator: ", ")
        var chosen =
            sheets.contains(where: \.containsAtSign) ? sheets.filter(\.containsAtSign) : Array(sheets.prefix(1))
        if let name = options.sheet {
            chosen = sheets.filter { $0.name == name }
            if chosen.isEmpty { chosen = sheets.filter { $0.name.lowercased() == name.lowercased() } }
            guard !chosen.isEmpty else {
                throw UnreadableFile(
                    "--sheet: no sheet is named \(name); the file has \(names.isEmpty ? "none" : names)")
            }
        }
        guard chosen.count <= 1 else {
            throw UnansweredImportQuestions(tables: try chosen.map(describe))
        }
        guard let sheet = chosen.first else { throw UnreadableFile.damagedWorkbook("it has no sheet") }
        return sheet
    }

    private func examine(_ sheet: Sheet) throws -> ImportFile {
        let file: ImportFile
        do {
            file = try ImportFile(examining: sheet, of: content, options)
        } catch let error as ImportFile.UndecodableText {
            let defect = error.defect
            if defect.isMarked { throw UnreadableFile(defect.description) }
            throw UnansweredImportQuestions(tables: [(nil, "", [ImportQuestion(defect)])])
        }
        if let place = file.columns.lazy.compactMap(\.missingFormulaResult).first {
            throw UnreadableFile(
                "the formula in \(sheet.name)!\(place) has no result yet; open and save the workbook in a spreadsheet program"
            )
        }
        return file
    }

    /// The ids of the contacts who would get mail although another sheet says that they have opted out, with that sheet's name.
    private func optOuts(of file: ImportFile, besides chosen: Sheet) throws -> [String: String] {
        var sheetsByID: [String: String] = [:]
        for other in sheets where other.name != chosen.name && other.containsAtSign {
            for id in try optedOutIDs(in: other) { sheetsByID[id] = other.name }
        }
        guard !sheetsByID.isEmpty else { return [:] }
        var found: [String: String] = [:]
        try file.forEachRow { row in
            let id = Contact.id(of: row.address, key: "")
            if row.consent ?? .unstated < .neverSubscribed { found[id] = sheetsByID[id] }
        }
        return found
    }

    private static func question(about optOuts: [String: String]) -> ImportQuestion {
        let names = Set(optOuts.values).sorted().prefix(5).map { "\"\($0)\"" }
        return ImportQuestion(
            "\(countWithNoun(optOuts.count, "contact")) would get mail, although \(names.joinedAsList()) may list their opt-out; "
                + "read that as opt-out, or ignore it",
            .choice(["opt-out", "ignore"].map { ImportOption("other-sheets", $0) }))
    }

    private func optedOutIDs(in sheet: Sheet) throws -> [String] {
        let name = ColumnHeading(sheet.name)
        let isNamedSo = name.suggestsOptOut && !name.words.contains("cleaned")
        var ids: [String] = []
        do {
            let file = try ImportFile(examining: sheet, of: .unsubscribes, options.forOtherSheets)
            let isAboutOptOuts = isNamedSo || file.isTitledAsOptOuts
            try file.forEachRow { row in
                guard isAboutOptOuts || row.consent == .unsubscribed else { return }
                // `--encoding` was chosen for another file. A misread address would match no contact, who would then get mail.
                if let warning = file.encodingWarning, !row.address.allSatisfy(\.isASCII) {
                    throw UnreadableFile("\(sheet.name): \(warning); save all files of the archive in one encoding")
                }
                ids.append(Contact.id(of: row.address, key: ""))
            }
        } catch let error as ImportFile.UndecodableText {
            throw UnreadableFile("\(sheet.name), \(error.defect.description)")
        } catch is ImportFile.Malformed {
            // It is no table of addresses, such as a sheet of instructions, and was not chosen.
        }
        return ids
    }

    private func describe(_ sheet: Sheet) throws -> (ImportOption?, String, [ImportQuestion]) {
        let choice = ImportOption("sheet", sheet.name)
        do {
            let file = try ImportFile(examining: sheet, of: content, options)
            return (choice, "\(sheet.name), rows: \(groupedDigits(file.rowCount))", file.questions)
        } catch let error as ImportFile.Malformed {
            return (choice, "\(sheet.name), line \(error.line): \(error.text)", [])
        } catch let error as ImportFile.UndecodableText {
            return (choice, sheet.name, [ImportQuestion(error.defect)])
        }
    }
}
