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
            guard let account = try ServiceAccount(user ?? unit?.user, orOwnerOf: data, unit) else { return check() }
            // Check access to the file itself only if the node will read it, and not if it is a draft or a pipe.
            let isReadByNode = !isDraft && (isUnitsFile || unit == nil && unreadableReason(path) == nil)
            return try account.impersonate(remedy: "try --user root") {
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
