import TestSupport
import Testing

@testable import Configuration

@Suite("The declarations of settings", .timeLimited)
struct SettingTests {
    private let settings = Setting.all.filter(\.setting.members.isEmpty)

    /// Reads one key into a configuration that otherwise has the defaults.
    private func read(_ value: String, as setting: Setting) throws -> (Configuration, errors: [String]) {
        let report = ConfigurationReport()
        let object = try JSON5Reader.read(file: Array("{ \(setting.key): \(value) }".utf8))
        let section = try #require(ConfigurationSection(anyKeysOf: object, at: "", report))
        var configuration = Configuration()
        configuration.read([setting], from: section, directory: "")
        return (configuration, report.errors.map(\.text))
    }

    @Test("a documented default is valid, and changes nothing")
    func defaults() throws {
        for (path, setting) in settings {
            guard let value = setting.defaultValue else { continue }
            let (configuration, errors) = try read(value, as: setting)
            #expect(errors == [] && configuration == Configuration(), "\(path): \(value)")
        }
    }

    @Test("every key has a well-formed example, even if it is commented out")
    func examples() throws {
        for (path, setting) in settings {
            let value = try #require(setting.exampleValue, "\(path) needs an example")
            let errors = try read(value, as: setting).errors
            #expect(errors.filter { $0.hasPrefix("expected") || $0.hasPrefix("unknown") } == [], "\(path)")
        }
    }

    @Test(
        "a reload names a change once, and the checksums change unless the setting may differ between nodes",
        arguments: [
            ("smtp.keepBcc", "true", "smtp.keepBcc", true),
            ("delivery.bounces.send", "false", "delivery.bounces", true),
            ("recipients.delimiter", "'+'", "recipients", true),
            ("node.minimumFree", "'1GiB'", "node.minimumFree", false),
            ("smtp.certificateFile", "'a.pem'", "smtp.certificateFile", false),
            ("tracking.opens", "'shop'", "tracking.opens", false),
        ])
    func changes(path: String, value: String, name: String, isCompared: Bool) throws {
        let setting = try #require(settings.first { $0.path == path }).setting
        let (changed, _) = try read(value, as: setting)
        #expect(Configuration().changes(to: changed) == [name])
        #expect((changed.gossipedChecksums != Configuration().gossipedChecksums) == isCompared)
    }
}
