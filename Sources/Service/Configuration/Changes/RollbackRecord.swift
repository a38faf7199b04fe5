package import FoundationEssentials
internal import Platform

/// A configuration's text with the content of the files that it names, by their paths in the text.
package struct ConfigurationSnapshot: Codable, Equatable, Sendable {
    package var text: Data
    package var files: [String: Data]

    package init(text: Data = Data(), files: [String: Data] = [:]) { (self.text, self.files) = (text, files) }

    /// What is on the disk now; empty if the file cannot be read.
    package init(at path: String) {
        let text = ConfigurationText.content(of: path) ?? Data()
        self.init(text: text, files: (try? ConfigurationText(Array(text)).readFiles(beside: path)) ?? [:])
    }
}

/// Identifies a change of the configuration. Applying the same one again gives the same digest and a higher number.
package struct ConfigurationChangeID: Codable, Equatable, Sendable {
    package var number: UInt32
    package var digest: String

    package init(number: UInt32 = 0, digest: String = "") { (self.number, self.digest) = (number, digest) }
}

/// The content of `FILE.rollback`: the configuration that the last change replaced.
package struct RollbackRecord: Codable, Equatable, Sendable {
    private enum CodingKeys: String, CodingKey {
        case written, isLocal
        case change = "revision"
        case previous = "former"
    }

    package var change: ConfigurationChangeID
    package let written: Data
    package let previous: ConfigurationSnapshot
    /// Whether `baton setup` made the change, on this host only. Nil in the records of 0.4.0.
    package let isLocal: Bool?

    package init(change: ConfigurationChangeID, written: Data, previous: ConfigurationSnapshot, isLocal: Bool) {
        (self.change, self.written, self.previous, self.isLocal) = (change, written, previous, isLocal)
    }

    /// A damaged file counts as missing, so that it cannot block further changes.
    package init?(beside configuration: String) {
        guard let bytes = try? readFile(Self.path(beside: configuration)),
            let record = try? JSONDecoder().decode(Self.self, from: Data(bytes))
        else { return nil }
        self = record
    }

    package func encoded() throws -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return try encoder.encode(self)
    }

    package static func path(beside configuration: String) -> String { configuration + ".rollback" }

    /// The text after a rollback. Local settings that were edited since the change stay, if the file can be parsed.
    package func restoredText(replacing current: Data) throws(ConfigurationProblem) -> ConfigurationText {
        let former = try ConfigurationText(Array(previous.text))
        guard current != written, let edited = try? ConfigurationText(Array(current)) else { return former }
        return try edited.adoptingSharedSettings(of: former)
    }
}
