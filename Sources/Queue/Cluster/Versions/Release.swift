/// The number of a release of Baton, such as 0.5.0.
package struct Release: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The oldest release that runs in a cluster with this one.
    package static let oldestPeer = Release(numbers: [0, 5, 0])
    /// For messages: `oldestPeer` in turn refuses the releases before 0.3.0.
    package static let intermediateStep = "from 0.1.0 or 0.2.0 by way of 0.3.0"

    /// The first release that selects queued mail by tag, list, broadcast, subject and time.
    package static let firstWithSelections = Release(numbers: [0, 6, 0])

    private let numbers: [UInt16]

    private init(numbers: [UInt16]) { self.numbers = numbers }

    /// Nil unless the text consists of three numbers.
    package init?(_ text: String) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        numbers = parts.compactMap { UInt16($0) }
        guard parts.count == 3, numbers.count == 3 else { return nil }
    }

    package var isTooOldAsPeer: Bool { self < .oldestPeer }

    package var description: String { numbers.map(String.init).joined(separator: ".") }

    package static func < (a: Release, b: Release) -> Bool { a.numbers.lexicographicallyPrecedes(b.numbers) }
}
