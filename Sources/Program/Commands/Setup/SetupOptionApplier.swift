internal import Configuration
internal import FoundationEssentials
internal import Glibc
internal import Primitives

/// Applies the options of `baton setup` to a configuration file. Each option changes only its own settings, so the file may
/// have any others. The extensions handle upstreams, logins, routes, listeners, senders and services.
struct SetupOptionApplier {
    let arguments: Arguments
    let directory: String
    /// Whether to prompt for missing options.
    var promptsForMissingOptions = false
    var file: ConfigurationEditor
    /// The files to write beside the configuration.
    var filesToWrite: [String: [UInt8]] = [:]
    /// What to tell the operator if the change succeeds.
    var operatorNotes: [String] = []
    var warnings: [String] = []
    /// The ports that close, and the networks that may no longer relay, because a list does not name them.
    var losses: [String] = []

    mutating func apply() throws {
        try applyUpstream()
        try applyAccess(
            relayFrom: wantedRelayNetworks(),
            balancers: optionValueOrPrompt(
                "balancer", "Address of the load balancer in front of the nodes (empty: none)")?.listItems
        )
        try applyPorts()
        try applySenderOptions()
        try applyServices()
    }

    /// Nil if the list stays as it is.
    private func wantedRelayNetworks() -> [String]? {
        let added = arguments.texts("add-relay-from").flatMap(\.listItems)
        let question = "Other hosts that may relay, such as 10.0.0.20 (empty: none)"
        let list = optionValueOrPrompt("relay-from", question, if: added.isEmpty)?.listItems
        return added.isEmpty ? list : (list ?? relayNetworks) + added
    }

    func optionValueOrPrompt(_ option: String, _ question: String, if isRelevant: Bool = true) -> String? {
        arguments.text(option) ?? (promptsForMissingOptions && isRelevant ? Self.ask(question) : nil)
    }

    static func ask(_ question: String) -> String? {
        Output.write(Array("\(question): ".utf8), to: STDERR_FILENO)
        return readLine()
    }

    /// Adds a file for the setting at `path`, and returns its name, which is numbered if another setting uses it.
    mutating func stageFile(_ bytes: [UInt8], as name: String, for path: String) throws -> String {
        var others = file
        try others.remove(path)
        let taken = others.text.referencedFiles.compactMap { $0.path.split(bytes: "/").last }
        let unused = Self.uniqueName(name, among: taken)
        filesToWrite[unused] = bytes
        return unused
    }

    static func uniqueName(_ name: String, among taken: [String]) -> String {
        ([name] + taken.indices.map { "\(name)-\($0 + 2)" }).first { !taken.contains($0) } ?? name
    }

    func fileExistsOrIsStaged(_ file: String) -> Bool {
        filesToWrite[file] != nil || access(file.hasPrefix("/") ? file : "\(directory)/\(file)", F_OK) == 0
    }

    static func newSecret() -> String {
        // The system generator is cryptographically secure.
        Data((0..<32).map { _ in UInt8.random(in: 0 ... .max) }).base64EncodedString()
    }
}
