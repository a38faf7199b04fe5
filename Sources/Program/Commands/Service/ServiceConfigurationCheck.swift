internal import Configuration
internal import Glibc
internal import Platform

/// Loads a configuration as the node would: as the node's user, and without the directories that systemd's sandbox hides.
enum ServiceConfigurationCheck {
    /// - Parameter user: Defaults to the user of `baton.service` if the file is for that unit, else the data directory's owner.
    /// - Parameter isDraft: Whether a draft is read instead of the file, which it will replace.
    static func loadAsServiceUser(_ path: String, user: String? = nil, isDraft: Bool = false) throws
        -> Configuration.LoadResult
    {
        try Configuration.load(path: path) { configuration, check in
            let data = configuration.node.dataDirectory
            var unit = ServiceUnit()
            let isUnitsFile = unit?.configurationFile.map(FileAccess.resolved) == FileAccess.resolved(path)
            if !isUnitsFile, unit?.stateDirectories.contains(data) != true { unit = nil }
            guard let account = try Account(user ?? unit?.user, orOwnerOf: data, unit) else { return check() }
            // Check access to the file itself only if the node will read it, and not if it is a draft or a pipe.
            let isReadByNode = !isDraft && (isUnitsFile || unit == nil && unreadableReason(path) == nil)
            return try account.impersonate {
                FileAccess.$sandboxHiddenDirectories.withValue(unit?.hiddenDirectories ?? [:]) {
                    var reading = check()
                    if geteuid() == account.user {
                        reading.errors += accessProblems(ofFile: isReadByNode ? path : nil, dataDirectory: data, unit)
                    } else {
                        let text =
                            "only root can check that user \(FileAccess.userName(account.user)) may read the files"
                        reading.warnings.append(ConfigurationProblem(path: "", line: 0, text: text))
                    }
                    if !reading.errors.isEmpty { reading.configuration = nil }
                    return reading
                }
            }
        }
    }

    private static func accessProblems(ofFile file: String?, dataDirectory data: String, _ unit: ServiceUnit?)
        -> [ConfigurationProblem]
    {
        var problems: [ConfigurationProblem] = []
        func add(_ setting: String, _ text: String) {
            problems.append(ConfigurationProblem(path: setting, line: 0, text: text))
        }
        if let file, let reason = FileAccess.denialReason(file, R_OK) { add("", "cannot be read: \(reason)") }
        // systemd creates the unit's state directories and sets their owner; the node creates any other data directory.
        guard unit?.stateDirectories.contains(data) != true else { return problems }
        if unit?.mayWrite(data) == false {
            add(
                "node.dataDirectory",
                "\(data) is read-only for the service; add it to ReadWritePaths with: systemctl edit baton")
        } else if access(data, F_OK) == 0, let reason = FileAccess.denialReason(data, R_OK | W_OK | X_OK) {
            add("node.dataDirectory", "\(data) cannot be used: \(reason)")
        }
        return problems
    }
}

/// The user and groups that the node runs as.
private struct Account {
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
    func impersonate<Value>(_ work: () -> Value) throws -> Value {
        guard geteuid() == 0, user != 0 else { return work() }
        let group = getegid()
        var own = [gid_t](repeating: 0, count: Int(getgroups(0, nil)))
        func require(_ isDone: Bool) throws {
            guard isDone else {
                let reason = String(cString: strerror(errno))
                throw CommandFailure("cannot check as user \(FileAccess.userName(user)): \(reason); try --user root")
            }
        }
        try require(getgroups(Int32(own.count), &own) >= 0)
        try require(setgroups(groups.count, groups) == 0 && setegid(groups[0]) == 0 && seteuid(user) == 0)
        let value = work()
        try require(seteuid(0) == 0 && setegid(group) == 0 && setgroups(own.count, own) == 0)
        return value
    }
}
