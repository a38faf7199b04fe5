/// Something about an imported file that only its owner knows.
package struct ImportQuestion: Sendable {
    package enum AnswerKind: Sendable {
        /// The answer is the values of those who agreed.
        case consent(column: String, values: [String])
        /// The first choice is the suggestion.
        case choice([ImportOption])
        /// The answer replaces the option's value.
        case text(ImportOption)
    }

    package let text: String
    package let answerKind: AnswerKind

    init(_ text: String, _ form: AnswerKind) {
        self.text = text
        self.answerKind = form
    }

    init(_ defect: FileText.Defect) {
        self.init(defect.description, .text(ImportOption("encoding", defect.suggestion ?? "NAME")))
    }
}

/// All that stops an import, so that one more run is enough.
package struct UnansweredImportQuestions: Error {
    /// If the file has several tables and none is chosen, each comes with the option that chooses it.
    package let tables: [(choice: ImportOption?, summary: String, questions: [ImportQuestion])]

    package func lines(for content: ImportFile.RecordKind) -> [String] {
        var lines = tables.count > 1 ? ["The file has several tables; import one at a time."] : []
        var asksForConsent = false
        for (choice, summary, questions) in tables {
            var (options, columns) = (choice.map { [$0] } ?? [], [String]())
            for question in questions {
                switch question.answerKind {
                case .consent(let column, _): columns.append(column)
                case .choice(let choices): options += choices.prefix(1)
                case .text(let option): options.append(option)
                }
            }
            lines += (choice == nil ? [] : [summary]) + questions.map { "- " + $0.text }
            let consent =
                columns.isEmpty
                ? [] : [ImportOption("consent", (columns.count == 1 ? columns[0] : "COLUMN") + "=VALUES")]
            lines.append("To answer, add \((consent + options).commandLineText)")
            guard !columns.isEmpty else { continue }
            asksForConsent = true
            let (condition, others) =
                content == .contacts
                ? ("everybody agreed, or this is not about consent", [ImportOption("all-agreed")])
                : ("this is not about consent", columns.map { .column($0, "ignore") })
            lines.append("If \(condition), instead add \((others + options).commandLineText)")
        }
        guard asksForConsent else { return lines }
        return lines + [
            "VALUES are those of the people who want mail, with | between them: nothing for an empty cell, * for any text.",
            "To name the values of those who do not want mail, begin with !.",
            "Give --consent for each of these columns that is about consent.",
        ]
    }
}
