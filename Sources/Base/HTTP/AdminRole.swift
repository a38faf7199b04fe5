/// What a user of the admin API may do. Each role includes those before it.
package enum AdminRole: String, Hashable, Sendable, CaseIterable, Comparable {
    case read, operate, administer

    package static func < (a: AdminRole, b: AdminRole) -> Bool {
        (allCases.firstIndex(of: a) ?? 0) < (allCases.firstIndex(of: b) ?? 0)
    }
}
