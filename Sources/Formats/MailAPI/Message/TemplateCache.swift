internal import Synchronization

/// The parsed templates that a node's requests have used lately, by the name under which they asked for them.
package final class TemplateCache: Sendable {
    /// Returns whether a lookup would still have the same result. It must not block.
    package typealias Validity = @Sendable () -> Bool

    struct Reference: Hashable {
        /// Bytes, as in the store: `String` would equate names that differ in their Unicode normalization.
        private let key, name: [UInt8]
        private let version: [UInt8]?

        init(key: String, name: String, version: String?) {
            (self.key, self.name, self.version) = (Array(key.utf8), Array(name.utf8), version.map { Array($0.utf8) })
        }
    }

    private struct Entry {
        let template: ParsedTemplate
        let isValid: Validity
        let bytes: Int
    }

    private struct State {
        var entries: [Reference: Entry] = [:]
        var bytes = 0
    }

    private let maximumBytes: Int
    private let state = Mutex(State())

    package init(maximumBytes: Int = 16 << 20) { self.maximumBytes = maximumBytes }

    subscript(reference: Reference) -> ParsedTemplate? {
        guard let entry = state.withLock({ $0.entries[reference] }), entry.isValid() else { return nil }
        return entry.template
    }

    func add(_ template: ParsedTemplate, as reference: Reference, isValid: @escaping Validity) {
        let entry = Entry(template: template, isValid: isValid, bytes: template.estimatedBytes)
        guard entry.bytes <= maximumBytes / 4 else { return }
        state.withLock { state in
            state.bytes -= state.entries[reference]?.bytes ?? 0
            // Starting again also drops the invalid entries, and costs each template in use only one more lookup.
            if state.bytes + entry.bytes > maximumBytes { state = State() }
            state.entries[reference] = entry
            state.bytes += entry.bytes
        }
    }
}
