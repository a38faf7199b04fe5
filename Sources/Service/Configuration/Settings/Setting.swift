/// The declaration of one configuration key, or of a section of keys.
///
/// Parsing, the example, the manual's tables, the reload report and the comparison between nodes all derive from it. The
/// value itself is a stored property of `Configuration`, so reading it involves no lookup.
struct Setting: Sendable {
    typealias Property<Value> = any WritableKeyPath<Configuration, Value> & Sendable
    typealias Reader = @Sendable (inout Configuration, ReadContext) -> Void
    typealias Check = @Sendable (inout Configuration, ConfigurationSection) -> Void

    /// Where a setting is read from. The section may lack the key.
    struct ReadContext {
        let section: ConfigurationSection
        let key: String
        /// The directory at which relative paths start.
        let directory: String

        var value: JSON5? { section.value(key) }
    }

    enum Scope: Equatable {
        /// It should be the same on all nodes, and has its own checksum.
        case shared
        /// It should be the same on all nodes, and is part of the checksum with this name.
        case sharedInChecksum(String)
        /// It belongs to one node, so it is neither compared nor copied by `config apply`.
        case local
    }

    /// How the example shows the key. Values are in JSON5, and nil stands for the default.
    enum ExampleStyle {
        case active(String? = nil)
        case commented(String? = nil)
    }

    let key: String
    /// The description for the manual and the example, in Markdown.
    let documentation: String
    var scope = Scope.shared
    var example = ExampleStyle.active()
    /// The keys of a section.
    var members: [Setting] = []
    /// The valid values, in Markdown.
    var validValues = ""
    /// The property's initial value in JSON5, if it can be written.
    var defaultValue: String?
    /// Describes a default that is not simply `defaultValue`, in Markdown.
    var defaultDescription: String?
    var needsRestart = false
    /// Replaces the key's path in the reload report and in `configuration-skew`.
    var reportedName: String?
    var read: Reader = { _, _ in }
    var differs: @Sendable (Configuration, Configuration) -> Bool = { _, _ in false }
    /// The text whose checksum the nodes compare; nil if they do not.
    var checksumInput: (@Sendable (Configuration) -> String)?
}

extension Setting {
    /// A key that sets one property. The property keeps its initial value if the key is missing or invalid.
    init<Value: Equatable & Sendable>(
        _ key: String, _ property: Property<Value>, _ syntax: ValueSyntax<Value>, _ meaning: String,
        default defaultText: String? = nil, example: ExampleStyle = .active(), scope: Scope = .shared
    ) {
        self.init(
            key, property, values: syntax.validValues, meaning, default: defaultText, example: example, scope: scope
        ) {
            configuration, source in
            guard source.value != nil, let value = syntax.read(source) else { return }
            configuration[keyPath: property] = value
        }
        defaultValue = syntax.formatAsJSON5(Self.defaults[keyPath: property])
        checksumInput = nil
        if let text = syntax.checksumInput { checksumInput = { text($0[keyPath: property]) } }
    }

    /// A key with a reader of its own, which also runs if the key is missing, and sees the settings declared before it.
    init<Value: Equatable & Sendable>(
        _ key: String, _ property: Property<Value>, values: String = "", _ meaning: String,
        default defaultText: String? = nil, example: ExampleStyle, scope: Scope = .shared, read: @escaping Reader
    ) {
        self.init(
            key: key, documentation: meaning, scope: scope, example: example, validValues: values,
            defaultDescription: defaultText,
            read: read, differs: { $0[keyPath: property] != $1[keyPath: property] },
            checksumInput: { canonicalDescription($0[keyPath: property]) })
    }

    /// An object with these keys. If the file has it, `check` runs after its keys have been read.
    init(
        section key: String, _ meaning: String = "", example: ExampleStyle = .active(), scope: Scope = .shared,
        members: [Setting], check: @escaping Check = { _, _ in }
    ) {
        self.init(key: key, documentation: meaning, scope: scope, example: example, members: members)
        read = { configuration, source in
            guard let section = source.section.section(key, keys: members.map(\.key)) else { return }
            configuration.read(members, from: section, directory: source.directory)
            check(&configuration, section)
        }
    }

    private static let defaults = Configuration()

    // MARK: Modifiers

    /// Runs a check after this key has been read, even if it is missing. The check gets the enclosing section.
    func withCheck(_ check: @escaping Check) -> Setting {
        var setting = self
        setting.read = { configuration, source in
            read(&configuration, source)
            check(&configuration, source.section)
        }
        return setting
    }

    func required(_ expectation: String) -> Setting {
        var setting = withCheck { _, section in
            section.require(key, expectation)
        }
        setting.defaultDescription = "required"
        return setting
    }

    func needingRestart() -> Setting {
        var setting = self
        setting.needsRestart = true
        return setting
    }

    func reported(as name: String) -> Setting {
        var setting = self
        setting.reportedName = name
        return setting
    }

    /// Makes a reload also report changes of a second property, such as the content of the file that the key names.
    func alsoReportingChanges<Value: Equatable & Sendable>(_ property: Property<Value>) -> Setting {
        var setting = self
        setting.differs = { differs($0, $1) || $0[keyPath: property] != $1[keyPath: property] }
        return setting
    }

    func checksummed(by text: @escaping @Sendable (Configuration) -> String) -> Setting {
        var setting = self
        setting.checksumInput = text
        return setting
    }

    func excludedFromChecksum() -> Setting {
        var setting = self
        setting.checksumInput = nil
        return setting
    }
}

extension [Setting] {
    /// These settings and all their members, with dotted paths. Members inherit a section's scope and reported name.
    var flattened: [(path: String, setting: Setting)] {
        flatMap { parent in
            let members = parent.members.flattened.map { path, member in
                var member = member
                if member.scope == .shared { member.scope = parent.scope }
                member.reportedName = member.reportedName ?? parent.reportedName
                return (path: "\(parent.key).\(path)", setting: member)
            }
            return [(path: parent.key, setting: parent)] + members
        }
    }
}
