internal import Glibc
internal import Platform
internal import Primitives

/// The settings of `baton.service` that decide which files the node can use, with all drop-ins applied.
struct ServiceUnit {
    private var properties: [String: String] = [:]

    /// Nil if systemd is not running, or has no such unit.
    init?() {
        guard access("/run/systemd/system", F_OK) == 0, let output = popen("systemctl show baton.service", "r") else {
            return nil
        }
        defer { pclose(output) }
        var bytes: [UInt8] = []
        while let byte = UInt8(exactly: fgetc(output)) { bytes.append(byte) }
        for line in bytes.split(separator: 0x0a) {
            if let (name, value) = String(decoding: line, as: UTF8.self).split(atFirst: "=") {
                properties[name] = value
            }
        }
        guard properties["LoadState"] == "loaded" else { return nil }
    }

    var user: String { propertyValues("User").first ?? "root" }
    /// The primary group, if the unit sets one.
    var group: String? { propertyValues("Group").first }
    var supplementaryGroups: [String] { propertyValues("SupplementaryGroups") }
    var stateDirectories: [String] { propertyValues("StateDirectory").map { "/var/lib/\($0)" } }

    /// The argument of `--config`.
    var configurationFile: String? {
        let words = propertyValues("ExecStart").flatMap { $0.split(separator: "=") }
        return words.drop { $0 != "--config" }.dropFirst().first.map(String.init)
    }

    /// The directories that the sandbox hides, each with the responsible setting (systemd.exec(5)).
    var hiddenDirectories: [String: String] {
        var hidden: [String: String] = [:]
        if properties["ProtectHome"] == "yes" || properties["ProtectHome"] == "tmpfs" {
            for directory in ["/home", "/root", "/run/user"] { hidden[directory] = "ProtectHome" }
        }
        if properties["PrivateTmp"] == "yes" {
            for directory in ["/tmp", "/var/tmp"] { hidden[directory] = "PrivateTmp" }
        }
        for directory in paths("InaccessiblePaths") { hidden[directory] = "InaccessiblePaths" }
        // A bind mount can expose a part of a hidden directory again.
        let mounts = paths("BindPaths") + paths("BindReadOnlyPaths")
        return hidden.filter { directory, _ in !mounts.contains { FileAccess.isInside($0, directory) } }
    }

    func mayWrite(_ path: String) -> Bool {
        let writable = stateDirectories + paths("ReadWritePaths") + paths("BindPaths")
        return properties["ProtectSystem"] != "strict"
            || writable.contains { FileAccess.isInside(FileAccess.resolved(path), FileAccess.resolved($0)) }
    }

    private func propertyValues(_ name: String) -> [String] {
        (properties[name] ?? "").split(separator: " ").map(String.init)
    }

    /// The paths in a property, without the prefixes `-` and `+`. Bind mounts have the form `SOURCE:TARGET:OPTIONS`.
    private func paths(_ name: String) -> [String] {
        propertyValues(name).flatMap { $0.split(separator: ":") }.map { String($0.drop { $0 != "/" }) }.filter {
            !$0.isEmpty
        }
    }
}
