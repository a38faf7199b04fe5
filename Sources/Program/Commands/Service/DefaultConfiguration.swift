internal import Configuration
internal import Glibc
internal import Logging

/// The configuration to use if the command line names none: the `BATON_…` variables, or else the packaged file.
enum DefaultConfiguration {
    private static let file = "/etc/baton/baton.json5"

    static func find() -> String? {
        let hasFile = access(file, F_OK) == 0
        guard Configuration.isDefinedByEnvironment else { return hasFile ? file : nil }
        if hasFile {
            Output.error("baton: warning: \(file) is ignored, because BATON_UPSTREAM is set", level: .warning)
        }
        return Configuration.environmentPath
    }

    /// - Parameter usage: The command's syntax for naming a configuration file, for the error message.
    static func require(or usage: String) throws(UsageError) -> String {
        if let path = find() { return path }
        throw UsageError("no configuration: add \(usage), create \(file), or set BATON_UPSTREAM=HOST:PORT")
    }
}
