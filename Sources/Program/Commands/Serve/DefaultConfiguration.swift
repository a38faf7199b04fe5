internal import Configuration
internal import Glibc
internal import Logging

/// The configuration to use if the command line names none: the `BATON_…` variables, or else the packaged file.
enum DefaultConfiguration {
    private static let packagedFilePath = "/etc/baton/baton.json5"

    static func findPath() -> String? {
        let hasFile = access(packagedFilePath, F_OK) == 0
        guard Configuration.isDefinedByEnvironment else { return hasFile ? packagedFilePath : nil }
        if hasFile {
            Output.error(
                "baton: warning: \(packagedFilePath) is ignored, because BATON_UPSTREAM is set", level: .warning)
        }
        return Configuration.environmentPlaceholderPath
    }

    /// - Parameter usage: The command's syntax for naming a configuration file, for the error message.
    static func requirePath(or usage: String) throws(UsageError) -> String {
        if let path = findPath() { return path }
        throw UsageError("no configuration: add \(usage), create \(packagedFilePath), or set BATON_UPSTREAM=HOST:PORT")
    }
}
