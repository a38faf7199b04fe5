internal import Configuration
internal import Glibc
internal import PostfixImport
internal import Primitives

/// The configuration that a run of `baton setup` will install: the existing file with the options applied, or a new one.
struct SetupDraft {
    /// The existing file, unless it is a placeholder or is replaced.
    let previousConfiguration: ConfigurationEditor?
    /// The existing file even if it is replaced, because it names the node and its data. Nil for the package's node without data.
    let formerNodeConfiguration: ConfigurationEditor?
    /// Whether a single node that has run becomes the first host of a cluster. It keeps its name, and so its data.
    private(set) var growsStandaloneNode = false
    private(set) var options: SetupOptionApplier
    /// The settings before a conversion from Postfix, which each invited host repeats by itself.
    private(set) var stateBeforePostfixImport: SetupOptionApplier?
    /// The differences from Postfix.
    private(set) var postfixDifferencesReport = ""

    private static let hostSpecificOptionNames: Set = [
        "hosts", "node", "zone", "hostname", "directory", "data", "replace", "start", "dry-run", "force", "yes",
    ]

    init(_ arguments: Arguments, _ invitation: Invitation?, in files: SetupFiles) async throws {
        let existing = arguments.has("replace") ? nil : try files.existingConfiguration()
        previousConfiguration = existing?.isPlaceholder == false ? existing?.file : nil
        formerNodeConfiguration = Self.findFormerNode(in: files)
        let postfix = arguments.text("from-postfix")
        let isAsking =
            previousConfiguration == nil && invitation == nil
            && !["from-postfix", "start", "services", "add-services"].contains(where: arguments.has)
            && isatty(STDIN_FILENO) == 1
        let plan = try Self.plan(
            arguments, invitation, previousConfiguration.map(ClusterPlan.init) ?? ClusterPlan(), isAsking)
        let start =
            try previousConfiguration
            ?? SetupTemplate.relayConfiguration(isMember: plan.ownHost != nil, hostname: fullHostName())
        options = SetupOptionApplier(
            arguments: arguments, directory: files.directory, promptsForMissingOptions: isAsking, file: start)
        try plan.write(to: &options.file, directory: files.directory)
        try applyHostOptions()
        if let former = formerNodeConfiguration { try keepNodeName(of: former, plan, isJoining: invitation != nil) }
        if plan.ownHost != nil { try chooseClusterSecret(invitation?.secret) }
        if let invitation { try await applyInvitation(invitation) } else { try options.apply() }
        if let postfix { try importPostfixConfiguration(postfix) }
        guard let existing, previousConfiguration == nil || invitation != nil || postfix != nil else { return }
        let lost = existing.operatorSettings(lostIn: options.file)
        guard lost.isEmpty else {
            throw CommandFailure(
                "\(files.configurationPath) was not changed: the settings of \(postfix ?? "the cluster") would replace "
                    + "your own (\(printable(formatList(lost)))). To give them up, add --replace")
        }
        try existing.copyComments(to: &options.file)
    }

    private static func findFormerNode(in files: SetupFiles) -> ConfigurationEditor? {
        // `--replace` may be the way out of a file that cannot be read.
        guard let former = try? files.existingConfiguration() else { return nil }
        guard former.isPlaceholder else { return former.file }
        return DataDirectoryFiles(of: former.file, in: files.directory)?.mayHaveData == true ? former.file : nil
    }

    private static let leavingClusterError = CommandFailure(
        "nothing was changed: this host would leave its cluster, or get another name or secret. "
            + "If that is intended, add --replace")

    private static func plan(
        _ arguments: Arguments, _ invitation: Invitation?, _ former: ClusterPlan, _ isAsking: Bool
    ) throws -> ClusterPlan {
        let question = "All hosts of the cluster, separated by commas (empty: only this one)"
        let answer = arguments.text("hosts") ?? (isAsking ? SetupOptionApplier.ask(question) : nil)
        let node = arguments.text("node").map(ClusterPlan.removingDefaultPort)
        if let member = former.ownHost, let node, node != member { throw leavingClusterError }
        guard let hosts = answer?.listItems.map(ClusterPlan.removingDefaultPort) ?? invitation?.hosts else {
            return former
        }
        guard hosts.count != 1, Set(hosts).count == hosts.count else {
            throw UsageError("--hosts: expected three or more different hosts; for a single node, omit the option")
        }
        guard let member = former.ownHost else {
            return ClusterPlan(hosts: hosts, ownHost: hosts.isEmpty ? nil : try thisHost(of: hosts, node))
        }
        if hosts.isEmpty || former.hosts.contains(member) && !hosts.contains(member) { throw leavingClusterError }
        return ClusterPlan(hosts: hosts, ownHost: member)
    }

    private mutating func applyHostOptions() throws {
        let arguments = options.arguments
        if let name = arguments.text("hostname"), !isDomainName(name) {
            throw UsageError("--hostname: expected a host name such as relay.example.com, got \(name)")
        }
        if let data = arguments.text("data") {
            try options.file.set("node.dataDirectory", to: SetupFiles.absolute(data))
        }
        try options.file.applyOptionValue("node.zone", arguments.text("zone"))
        try options.file.applyOptionValue("smtp.hostname", arguments.text("hostname"))
    }

    /// A node that has run keeps its name, and so its data, unless it joins a cluster or takes another host's place.
    private mutating func keepNodeName(of former: ConfigurationEditor, _ plan: ClusterPlan, isJoining: Bool) throws {
        let formerHost = ClusterPlan(former).ownHost
        guard formerHost == plan.ownHost || formerHost == nil && !isJoining, let name = former.string("node.name"),
            DataDirectoryFiles(of: options.file, in: options.directory)?.owner == name
        else { return }
        if formerHost == nil,
            let twin = plan.hosts.first(where: { $0 != plan.ownHost && ClusterPlan.nodeName($0) == name })
        {
            throw UsageError("--hosts: \(twin) would get this node's name; give that host by its address")
        }
        try options.file.set("node.name", to: name)
        growsStandaloneNode = formerHost != plan.ownHost
    }

    /// A member's secret never changes. A new member gets the invitation's, or else an existing or a new one.
    private mutating func chooseClusterSecret(_ invited: String?) throws {
        let known = options.file.strings("cluster.secretFiles").compactMap { name in
            FileContent.read(name.hasPrefix(bytes: "/") ? name : "\(options.directory)/\(name)")
                .flatMap {
                    String(decoding: $0, as: UTF8.self).split(whereSeparator: \.isNewline).first.map(String.init)
                }
        }
        if invited.map(known.contains) ?? !known.isEmpty { return }
        if previousConfiguration?.has("cluster.secretFiles") != true {
            options.filesToWrite["cluster.secret"] = Array(((invited ?? SetupOptionApplier.newSecret()) + "\n").utf8)
        } else if invited != nil {
            throw Self.leavingClusterError
        }
    }

    /// Takes the shared settings from the invitation, or from a running node.
    private mutating func applyInvitation(_ invitation: Invitation) async throws {
        let (own, sharedOption) = (
            options.file, options.arguments.firstGivenSetupOption(besides: Self.hostSpecificOptionNames)
        )
        if invitation.hasSettings,
            sharedOption != nil || invitation.upstreamSecretFiles.allSatisfy(options.fileExistsOrIsStaged)
        {
            options.file = try invitation.configuration(for: options)
            return try options.apply()
        }
        if let sharedOption {
            throw UsageError("--\(sharedOption): a joining host gets its settings from the cluster; omit the option")
        }
        let (text, files) = try await JoinSettings.fetch(invitation, for: own, directory: options.directory)
        options.file = try ConfigurationEditor(text)
        options.filesToWrite.merge(files) { secret, _ in secret }
        if !options.arguments.has("hostname") { try options.file.usePublicNameAsHostname() }
    }

    private mutating func importPostfixConfiguration(_ directory: String) throws {
        let own = options.file
        if let upstream = options.upstreamNames.first {
            throw CommandFailure(
                "--from-postfix would replace the upstream \(upstream); omit --upstream and --provider, "
                    + "and discard an existing configuration with --replace")
        }
        let later = ["public-name", "services", "add-services", "bounce-from", "force-sender", "port", "remove-port"]
        if let option = later.first(where: { options.arguments.text($0)?.isEmpty == false }) {
            throw UsageError("--from-postfix conflicts with --\(option); convert first, and then run setup with it")
        }
        let networks = try options.relayNetworks.map { text in
            guard let range = AddressRange(text) else {
                throw UsageError("--relay-from: expected an address or a network such as 10.0.0.0/24, got \(text)")
            }
            return range
        }
        let (postfix, balancer) = (try PostfixDirectory(directory), options.loadBalancerNetworks.joined(separator: ","))
        let conversion: PostfixConversion
        do throws(ImportFailure) {
            conversion = try PostfixConversion(
                postfix, relayFrom: networks.isEmpty ? nil : networks, balancer: balancer.isEmpty ? nil : balancer)
        } catch {
            throw CommandFailure("cannot convert \(directory): \(error.text)")
        }
        (stateBeforePostfixImport, postfixDifferencesReport) = (options, conversion.report)
        options.file = try SetupTemplate.makeConfiguration(for: own, sections: conversion.configurationLines)
        for section in ["senderReputation", "health", "admin", "api", "tracking"] {
            try options.file.setMembers(section, own[section] ?? [:])
        }
        try applyHostOptions()
        options.filesToWrite.merge(conversion.generatedFiles) { $1 }
        options.filesToWrite["postfix-differences.txt"] = Array(postfixDifferencesReport.utf8)
    }
}

extension PostfixConversion {
    fileprivate var report: String {
        var lines =
            behaviourDifferences.isEmpty
            ? [] : ["Differences from Postfix:"] + behaviourDifferences.map { "- " + printable($0) }
        if !ignoredSettings.isEmpty {
            lines.append("Not needed in Baton: " + printable(ignoredSettings.joined(separator: ", ")))
        }
        return lines.map { $0 + "\n" }.joined()
    }
}

/// Finds this machine among `hosts` by its addresses and host name, unless `given` names the host.
private func thisHost(of hosts: [String], _ given: String?) throws -> String {
    if let given {
        guard hosts.contains(given) else {
            throw UsageError("--node \(given): expected one of the hosts \(hosts.joined(separator: ", "))")
        }
        return given
    }
    let own = [ownHostName(), String(ownHostName().prefix { $0 != "." })] + MachineAddresses.all.map(\.description)
    guard let found = hosts.first(where: { own.contains(ClusterPlan.host(of: $0)) }) else {
        throw CommandFailure(
            "no address of this machine matches \(hosts.joined(separator: ", ")); name this host with --node HOST")
    }
    return found
}
