package import Primitives

/// When and how an address came to be excluded from a list's mail (`store.md`, 'Unsubscribes').
package struct OptOut: Hashable, Sendable {
    package enum Origin: String, CaseIterable, Sendable {
        /// The recipient used the unsubscribe page or the mailbox provider's button, or unsubscribed at an upstream.
        case recipient
        case complaint
        case `operator`
        /// An application requested the opt-out with an API key.
        case application
        case `import`
        /// The address has not opted in. This is the only kind of opt-out that a later opt-in cancels.
        case neverSubscribed = "never-subscribed"
        /// Stored without an origin, as before cluster version 3.
        case unknown

        package static let expectedValuesMessage = "expected one of " + allCases.map(\.rawValue).joined(separator: ", ")

        fileprivate var mergePrecedence: Int { self == .neverSubscribed ? 0 : self == .complaint ? 2 : 1 }
    }

    package var origin: Origin
    package var at: WallTime

    package init(_ origin: Origin, at: WallTime) { (self.origin, self.at) = (origin, at) }

    /// Chooses between this new opt-out and the stored one. The stored one wins unless the new one is harder to undo.
    package func merged(_ stored: OptOut?) -> OptOut {
        guard let stored, stored.origin.mergePrecedence >= origin.mergePrecedence else { return self }
        return stored
    }

    /// Decodes a stored value. Returns nil for the empty value of a removed entry.
    package init?(stored value: [UInt8]) {
        let parts = value.split(separator: 0x09)
        guard let time = parts.first.flatMap({ WallTime(rfc3339: $0) }) else { return nil }
        let origin = parts.dropFirst().first.flatMap { Origin(rawValue: String(decoding: $0, as: UTF8.self)) }
        self.init(origin ?? .unknown, at: time)
    }

    var encoded: [UInt8] { Array("\(at.rfc3339)\t\(origin.rawValue)".utf8) }
}
