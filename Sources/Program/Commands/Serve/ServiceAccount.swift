internal import Glibc
internal import Platform

/// The user and groups that the node runs as.
struct ServiceAccount {
    let user: uid_t
    private let groups: [gid_t]

    /// Uses the user `name`, or else the owner of `directory`. Fails if `name` is nil and the directory does not exist.
    init?(_ name: String?, orOwnerOf directory: String, _ unit: ServiceUnit?) throws {
        var status = stat()
        if let name {
            guard let id = getpwnam(name)?.pointee.pw_uid ?? uid_t(name) else {
                throw UsageError("the node's user \(name) does not exist; create it, or name another with --user")
            }
            (status.st_uid, status.st_gid) = (id, id)
        } else if stat(directory, &status) != 0 {
            return nil
        }
        user = status.st_uid
        func id(ofGroup name: String) -> gid_t? { getgrnam(name)?.pointee.gr_gid ?? gid_t(name) }
        let primary = unit?.group.flatMap(id) ?? getpwuid(user)?.pointee.pw_gid ?? status.st_gid
        // NGROUPS_MAX on Linux.
        var count: Int32 = 65_536
        var memberships = [gid_t](repeating: primary, count: Int(count))
        getgrouplist(FileAccess.userName(user), primary, &memberships, &count)
        groups = [primary] + memberships.prefix(Int(count)) + (unit?.supplementaryGroups.compactMap(id) ?? [])
    }

    /// Runs `work` with the effective ids of the whole process set to this account's. Only root can change its ids, so
    /// any other user runs `work` unchanged.
    func impersonate<Value>(remedy: String, _ work: () -> Value) throws -> Value {
        guard geteuid() == 0, user != 0 else { return work() }
        let group = getegid()
        var own = [gid_t](repeating: 0, count: Int(getgroups(0, nil)))
        func require(_ isDone: Bool) throws {
            guard isDone else {
                let reason = String(cString: strerror(errno))
                throw CommandFailure("cannot act as user \(FileAccess.userName(user)): \(reason); \(remedy)")
            }
        }
        try require(getgroups(Int32(own.count), &own) >= 0)
        try require(setgroups(groups.count, groups) == 0 && setegid(groups[0]) == 0 && seteuid(user) == 0)
        let value = work()
        try require(seteuid(0) == 0 && setegid(group) == 0 && setgroups(own.count, own) == 0)
        return value
    }
}
