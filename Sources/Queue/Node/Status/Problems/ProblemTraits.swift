extension Problem {
    /// How one kind of problem is folded, shown and alerted. `ProblemKinds.swift` has the table.
    package struct Traits: Sendable {
        /// Problems that follow from this kind.
        package struct Effects: Sendable {
            package let kinds: Set<Kind>
            package let conditions: Conditions

            init(_ kinds: Set<Kind>, if conditions: Conditions = []) {
                (self.kinds, self.conditions) = (kinds, conditions)
            }
        }

        package struct Conditions: OptionSet, Sendable {
            package static let sameUpstream = Conditions(rawValue: 1)
            /// The replies have the same codes.
            package static let sameReply = Conditions(rawValue: 2)
            /// The effect names none.
            package static let noUpstream = Conditions(rawValue: 4)
            package static let noProvider = Conditions(rawValue: 8)
            package static let noReply = Conditions(rawValue: 16)
            package static let causeHasReply = Conditions(rawValue: 32)
            package static let causeIsDegraded = Conditions(rawValue: 64)

            package let rawValue: UInt8

            package init(rawValue: UInt8) { self.rawValue = rawValue }
        }

        package struct Flags: OptionSet, Sendable {
            /// It says that no cause is known, so it takes the advice of a problem that explains it.
            package static let lacksCause = Flags(rawValue: 1)
            /// Mail still flows.
            package static let onlyRedundancy = Flags(rawValue: 2)
            /// Its nodes are those that it concerns, and change while it lasts.
            package static let clusterWide = Flags(rawValue: 4)
            /// A planned drain, restart or upgrade causes it.
            package static let expectedInMaintenance = Flags(rawValue: 8)
            package static let neverAlerts = Flags(rawValue: 16)
            /// It is sent beside its cause, so that a receiver can page on this one name.
            package static let alertsWhenFolded = Flags(rawValue: 32)

            package let rawValue: UInt8

            package init(rawValue: UInt8) { self.rawValue = rawValue }
        }

        /// The API request that ends it. A rule's problem brings its own.
        package enum Action: Sendable { case resumeNode, enableUpstream, resetUpstream }

        /// A page of the dashboard.
        package enum Page: Sendable {
            case nodes, quarantine, upstreams, domains, users, rules, suppressions, webhooks, alertChannels, ratesByUser
            case queuedMail, heldMail, unconfirmedMail, bouncedMail, refusedMail
            case refusedMailOfSubject, settingsOfSubject, broadcastOfSubject
        }

        /// How much of it appears among the effects of its cause.
        package enum Mention: Sendable { case summary, effect }

        /// Among causes, the lowest is the most fundamental. None explains one of its own or a lower rank.
        package var rank: Int?
        package var explains: [Effects] = []
        package var action: Action?
        package var pages: [Page] = [.nodes]
        package var flags: Flags = []
        /// Nil if it would only repeat its cause, or blame another.
        package var inCause: Mention?
        /// What it is called while it is less grave.
        package var milderKind: Kind?
    }
}

extension Problem.Traits {
    /// For a problem of a newer version.
    package static let unknown = Problem.Traits()
}
