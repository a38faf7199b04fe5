internal import Platform
import Primitives

extension Configuration {
    /// The result of reading a file: its errors and warnings, and the configuration if there are no errors.
    package struct LoadResult: Sendable {
        package var configuration: Configuration?
        package var errors: [ConfigurationProblem]
        package var warnings: [ConfigurationProblem]
        /// The settings that had another meaning in the previous release, for `baton upgrade --check`.
        package var upgradeNotes: [ConfigurationProblem] = []
    }

    /// Parses and validates the text of a file, whose paths are relative to `directory`. Unlike `load`, it opens none
    /// of the files that the text names.
    package static func read(_ text: [UInt8], directory: String = "") -> LoadResult {
        let (configuration, report) = parse(text, directory: directory)
        return LoadResult(
            configuration: report.errors.isEmpty ? configuration : nil, errors: report.errors,
            warnings: report.warnings,
            upgradeNotes: report.upgradeNotes)
    }

    static func parse(_ text: [UInt8], directory: String) -> (Configuration, ConfigurationReport) {
        let report = ConfigurationReport()
        var configuration = Configuration()
        var root: JSON5
        do throws(JSON5Error) {
            root = try JSON5Reader.read(file: text)
        } catch {
            report.addError("", error.position, error.text)
            return (configuration, report)
        }
        // Variable expansion is opt-in, because files that do not use it may contain a literal `${`.
        if case .object = root.kind, ConfigurationSection(anyKeysOf: root, at: "", report)?.boolean("variables") == true
        {
            var expansion = VariableExpansion(report: report, lookUp: ProcessEnvironment.value)
            expansion.expand(&root)
            guard report.errors.isEmpty else { return (configuration, report) }
        }
        if let file = ConfigurationSection(root, at: "", keys: Setting.topLevel.map(\.key), report) {
            configuration.read(Setting.topLevel, from: file, directory: directory)
            if configuration.smtp.postmaster.isEmpty {
                configuration.smtp.postmaster = configuration.smtp.defaultPostmaster
            }
            configuration.checkListenerConflicts(file)
        }
        return (configuration, report)
    }

    mutating func read(_ settings: [Setting], from section: ConfigurationSection, directory: String) {
        for setting in settings {
            setting.read(&self, Setting.ReadContext(section: section, key: setting.key, directory: directory))
        }
    }

    private func checkListenerConflicts(_ file: ConfigurationSection) {
        var bound = smtp.listeners.enumerated().map { (path: "smtp.listeners[\($0)].address", address: $1.address) }
        let others = [
            ("cluster", cluster.listen), ("admin", admin.listen), ("health", health.listen), ("api", api.listen),
            ("feedback", feedback.listen), ("tracking", tracking.listen),
        ]
        for case (let section, let address?) in others where address.port != 0 {
            if let other = bound.first(where: { $0.address.conflicts(with: address) }) {
                file.report.addError(
                    "\(section).listen", file.value(section)?.position,
                    "port \(address.port) is already used by \(other.path); choose another port")
            }
            bound.append(("\(section).listen", address))
        }
    }
}

/// Resolves a path in the configuration against the file's directory, not the working directory of the process.
func resolve(_ path: String, _ directory: String) -> String {
    let path = path.hasPrefix(bytes: "/") || directory.isEmpty ? path : directory + "/" + path
    return Configuration.draftFilesByPath[path] ?? path
}
