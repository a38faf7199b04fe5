package import Primitives
package import SMTP

/// Why the other addresses of a host should be tried first.
package struct AddressFailure: Hashable, Sendable {
    enum Cause: Sendable { case silence, failedLogin, deferral }

    let cause: Cause
    let reason: String

    /// Nil for a failure that costs nothing to repeat, such as a refused connection.
    ///
    /// - Parameter isSilent: Whether the attempt has ended in a timeout.
    package init?(_ failure: ConnectionSetupFailure, isSilent: Bool) {
        guard isSilent || failure.isFailedLogin else { return nil }
        self.init(isSilent ? .silence : .failedLogin, failure.description)
    }

    init(_ cause: Cause, _ reason: String) {
        self.cause = cause
        self.reason = String(reason.prefix(256))
    }
}

/// The addresses of an upstream, or of its MX hosts, that come last when a connection is opened. Each is named `host[address]:port`.
package struct FailingAddresses: Sendable {
    private struct Entry: Sendable {
        let failure: AddressFailure
        let until: Instant
        /// Whether the address had already failed in this way.
        let isRepeated: Bool
    }

    private static let period = Duration.minutes(5)
    private static let maximumCount = 10_000

    private var entries: [String: Entry] = [:]

    package func contains(_ address: String, at now: Instant) -> Bool { entry(address, at: now) != nil }

    /// False for an address that would keep the mail waiting, or that keeps refusing the login.
    package func isWorthSecondSession(_ address: String, at now: Instant) -> Bool {
        guard let entry = entry(address, at: now) else { return true }
        return switch entry.failure.cause {
        case .silence: false
        case .failedLogin: !entry.isRepeated
        case .deferral: true
        }
    }

    /// The working addresses in their order, then the others: the silent ones last, and otherwise the oldest failure first.
    package func ordered<Target>(_ targets: [Target], named name: (Target) -> String, at now: Instant) -> [Target] {
        func rank(_ target: Target) -> (Int, Instant) {
            guard let entry = entry(name(target), at: now) else { return (0, now) }
            return (entry.failure.cause == .silence ? 2 : 1, entry.until)
        }
        return targets.sorted { rank($0) < rank($1) }
    }

    func all(at now: Instant) -> [(address: String, reason: String, until: Instant)] {
        entries.filter { now < $0.value.until }.sorted { $0.key < $1.key }.map {
            ($0.key, $0.value.failure.reason, $0.value.until)
        }
    }

    mutating func add(_ address: String, _ failure: AddressFailure, at now: Instant) {
        if entries.count >= Self.maximumCount {
            entries = entries.filter { now < $0.value.until }
            if entries.count >= Self.maximumCount / 2 { entries = [:] }
        }
        let isRepeated = entry(address, at: now)?.failure.cause == failure.cause
        entries[address] = Entry(failure: failure, until: now + Self.period, isRepeated: isRepeated)
    }

    /// A session says nothing about an address that defers the mail.
    mutating func recordSession(with address: String) {
        if entries[address]?.failure.cause != .deferral { entries[address] = nil }
    }

    mutating func remove(_ address: String) { entries[address] = nil }
    mutating func removeAll() { entries = [:] }

    private func entry(_ address: String, at now: Instant) -> Entry? {
        entries[address].flatMap { now < $0.until ? $0 : nil }
    }
}

extension Node {
    /// - Parameter id: The connection that is being opened; nil for a check or a canary.
    package func failingAddresses(of upstream: String, for id: ConnectionID?, at now: Instant) -> FailingAddresses {
        var failing = outbound.index(of: upstream).map { outbound[$0].failingAddresses } ?? FailingAddresses()
        if let avoided = id.flatMap({ outbound.connection($0)?.avoidedAddress }) {
            failing.add(avoided.address, avoided.failure, at: now)
        }
        return failing
    }

    mutating func addressFailed(_ address: String, of upstream: String, _ failure: AddressFailure) {
        guard let lane = outbound.index(of: upstream) else { return }
        outbound[lane].failingAddresses.add(address, failure, at: now.instant)
    }
}
