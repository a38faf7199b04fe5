extension StatusAnswer {
    /// Journals that differ only in their ids and numeric fields, in the compact form that nodes exchange.
    ///
    /// A node may hold thousands of journals. Coding each as a JSON object would take longer than `status` waits for a peer.
    package struct JournalGroup: Codable, Hashable, Sendable {
        /// The fields that the journals share. The id is empty, and the numeric fields are zero.
        var template: JournalAnswer
        var ids: [String] = []
        /// The numeric fields of all journals, concatenated in the order of `ids`; within a journal, in the order of
        /// `mapNumericFields`.
        var figures: [UInt64] = []
    }

    /// Moves `journals` to `journalGroups`.
    package mutating func groupJournals() {
        var groups: [JournalGroup] = []
        var indices: [JournalAnswer: Int] = [:]
        for journal in journals {
            var template = journal
            var figures: [UInt64] = []
            template.id = ""
            template.mapNumericFields { figure in
                figures.append(figure)
                return 0
            }
            let index = indices[template] ?? groups.count
            if index == groups.count {
                indices[template] = index
                groups.append(JournalGroup(template: template))
            }
            groups[index].ids.append(journal.id)
            groups[index].figures += figures
        }
        (journals, journalGroups) = ([], groups)
    }

    /// Reverses `groupJournals`, except for the order.
    package mutating func ungroupJournals() {
        for group in journalGroups.take() ?? [] {
            var figures = group.figures.makeIterator()
            for id in group.ids {
                var journal = group.template
                journal.id = id
                journal.mapNumericFields { _ in figures.next() ?? 0 }
                journals.append(journal)
            }
        }
    }
}

extension StatusAnswer.JournalAnswer {
    fileprivate mutating func mapNumericFields(_ transform: (UInt64) -> UInt64) {
        func map(_ copy: Copy) -> Copy {
            var copy = copy
            copy.acknowledged = copy.acknowledged.map(transform)
            copy.lagBytes = copy.lagBytes.map(transform)
            return copy
        }
        epoch = transform(epoch)
        bytes = transform(bytes)
        committed = transform(committed)
        unfinished = Int(clamping: transform(UInt64(clamping: unfinished)))
        leaseSeconds = leaseSeconds.map { Double(bitPattern: transform($0.bitPattern)) }
        copies = copies.map(map)
        joining = joining.map(map)
    }
}
