package import Logging
internal import Node
package import Primitives
internal import Synchronization

/// Tracks the secrets and clients in use on this node, and refused mail. `SenderActivityLog` persists the data. Thread-safe.
package final class SenderActivity: Sendable {
    package enum RefusalKind: Sendable {
        /// The sender lacks a permission, or has reached a limit. Only this kind makes `status` report a problem.
        case accessDenied
        case other
        /// A pipelined RCPT after a rejected MAIL. It records the recipient, but does not count as another refusal.
        case recipientAfterRejectedMail
    }

    package struct SecretUse: Sendable {
        package var time: WallTime
        package var client: String
        var credentialName: String
        var expiry: WallTime?
    }

    package static let maximumClients = 10_000

    private struct State {
        /// The last use of each secret, keyed by `StoredSecret.hash`.
        var lastUseBySecretHash: [String: SecretUse] = [:]
        /// The last uses of secrets that expire within a day.
        var expiringSecretUses: [String: SecretUse] = [:]
        /// The known clients, each as `ADDRESS USER`. The user is empty for a client that relayed without a login.
        var knownClients: Set<String> = []
        var recentlySeenClients: Set<String> = []
        /// The addresses of both kinds of clients.
        var knownAddresses: Set<String> = []
        var refusals = RefusalTable()
    }

    private let state = Mutex(State())
    /// Hears of each submission that was deferred through no fault of its sender.
    private let onDeferral = Mutex<(@Sendable (Rejection) -> Void)?>(nil)

    package func reportDeferrals(to handler: @escaping @Sendable (Rejection) -> Void) {
        onDeferral.withLock { $0 = handler }
    }

    package func recordUse(of hash: String, by name: String, expiry: WallTime?, from client: String, at time: WallTime)
    {
        state.withLock {
            $0.lastUseBySecretHash[hash] = SecretUse(time: time, client: client, credentialName: name, expiry: expiry)
        }
    }

    /// Remembers a client that has relayed mail or logged in. Its later refusals are then recorded, unlike an unknown client's.
    package func recordClient(_ address: String, user: String) {
        state.withLock {
            if $0.recentlySeenClients.count < Self.maximumClients {
                $0.recentlySeenClients.insert(address + " " + user)
                $0.knownAddresses.insert(address)
            }
        }
    }

    package func knowsClient(_ address: String, user: String) -> Bool {
        let key = address + " " + user
        return state.withLock { $0.knownClients.contains(key) || $0.recentlySeenClients.contains(key) }
    }

    /// Whether any client at this address has relayed mail or logged in.
    package func knowsAddress(_ address: String) -> Bool { state.withLock { $0.knownAddresses.contains(address) } }

    /// Records a rejection. Call it only for known senders, such as clients that `knowsClient` recognises.
    package func recordRejection(_ rejection: Rejection, _ kind: RefusalKind, at now: Now) {
        state.withLock { $0.refusals.add(rejection, kind, at: now) }
        if kind == .other, rejection.isDeferral { onDeferral.withLock { $0 }?(rejection) }
    }

    package func takeRefusals() -> (rows: [UInt64: RefusedMail], totals: [UInt64: RefusedMail]) {
        state.withLock { exchange(&$0.refusals.unsavedChanges, with: ([:], [:])) }
    }

    package func takeSecretUses(at now: WallTime) -> [String: SecretUse] {
        state.withLock { state in
            state.expiringSecretUses = state.expiringSecretUses.filter {
                now - $0.value.time < .hours(1) && now < $0.value.expiry ?? now
            }
            for (hash, use) in state.lastUseBySecretHash {
                state.expiringSecretUses[hash] = use.expiry.flatMap { $0 - now < .days(1) ? use : nil }
            }
            return exchange(&state.lastUseBySecretHash, with: [:])
        }
    }

    /// Returns the clients seen since the last call, and replaces the known clients with those clients plus `stored`.
    package func syncKnownClients(_ stored: Set<String>) -> Set<String> {
        state.withLock { state in
            let clients = stored.union(state.recentlySeenClients)
            if clients != state.knownClients {
                state.knownClients = clients
                state.knownAddresses = Set(clients.map { String($0.prefix { $0 != " " }) })
            }
            return exchange(&state.recentlySeenClients, with: [])
        }
    }

    func problems(at now: Now) -> [Problem] {
        let (refused, expiring) = state.withLock {
            ($0.refusals.problems(at: now.instant), $0.expiringSecretUses.values)
        }
        return refused
            + expiring.sorted { $0.credentialName < $1.credentialName }.prefix(20).map { use in
                Problem(
                    .credentialExpiring, severity: .warning, subject: use.credentialName,
                    summary:
                        "\(use.client) uses a secret of \(use.credentialName) that expires at \(use.expiry?.rfc3339 ?? "")",
                    effect: "its mail will be refused from then on", automaticAction: "accepts the secret until then",
                    remedy: [
                        .step(
                            "give the application the current secret, or extend --expires", run: "baton key show NAME"),
                        .run("baton user show NAME"),
                    ]
                )
            }
    }
}

extension Rejection {
    /// X.4.2 is a client's slow or broken connection (RFC 3463 §3.5), and a deferred RCPT leaves the rest of the message.
    fileprivate var isDeferral: Bool {
        switch stage.description {
        case "http": code >= 500
        case "rcpt": false
        default: code < 500 && !reason.contains(bytes: " 4.4.2 ")
        }
    }
}
