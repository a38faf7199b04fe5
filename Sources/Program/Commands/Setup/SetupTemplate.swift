internal import Configuration
internal import Primitives

/// The text from which `baton setup` starts a new file.
enum SetupTemplate {
    static let headerComment = "// Written by baton setup. All settings: baton config example"
    static let loopbackNetworks = ["127.0.0.0/8", "::1"]

    /// A node without upstreams that accepts mail from its own machine.
    static func relayConfiguration(isMember: Bool, hostname: String) throws -> ConfigurationEditor {
        let sections = """
              smtp: {
                hostname: \(hostname.jsonQuoted),
                listeners: [{ address: "127.0.0.1:2525", tls: "off" }],
                relayFrom: ["127.0.0.0/8", "::1"],
              },
              upstreams: [
              ],
            """
        return try makeConfiguration(isMember: isMember, sections: [sections])
    }

    /// A new relay with the identity and host name of `own`.
    static func relayConfiguration(for own: ConfigurationEditor) throws -> ConfigurationEditor {
        try copyIdentity(of: own, to: relayConfiguration(isMember: own.has("cluster"), hostname: own.hostname))
    }

    /// A new file with the identity of `own`, and with `sections` for its listeners and delivery.
    static func makeConfiguration(for own: ConfigurationEditor, sections: [String]) throws -> ConfigurationEditor {
        try copyIdentity(of: own, to: makeConfiguration(isMember: own.has("cluster"), sections: sections))
    }

    private static func makeConfiguration(isMember: Bool, sections: [String]) throws -> ConfigurationEditor {
        var lines = [headerComment, "{", #"  node: { name: "baton", dataDirectory: "/var/lib/baton" },"#]
        if isMember { lines += ["  cluster: {", "  },"] }
        lines += sections + [#"  senderReputation: { policy: "hold" },"#, "}", ""]
        return try ConfigurationEditor(Array(lines.joined(separator: "\n").utf8))
    }

    private static func copyIdentity(
        of own: ConfigurationEditor, to new: ConfigurationEditor
    ) throws -> ConfigurationEditor {
        var file = new
        for section in ["node", "cluster"] { try file.setMembers(section, own[section] ?? [:]) }
        return file
    }
}

extension ConfigurationEditor {
    static let publicNameCommentPrefix = "// public name: "

    /// The name in the certificate. It is kept in a comment, because no setting stores it.
    var publicHostname: String? {
        comments.compactMap { String(decoding: $0, as: UTF8.self).removing(prefix: Self.publicNameCommentPrefix) }
            .first?.prefixMatch(of: /[A-Za-z0-9.-]+/).map { String($0.0) }
    }

    var hostname: String { string("smtp.hostname") ?? ownHostName() }

    /// Uses the public name as the host name, unless the machine or the operator has provided a qualified one.
    mutating func usePublicNameAsHostname() throws {
        guard let publicHostname, IPAddress(publicHostname) == nil, hostname.hasSuffix(".localdomain"),
            [ownHostName(), "localhost.localdomain"].contains(hostname)
        else { return }
        try set("smtp.hostname", to: publicHostname)
    }

    /// Sets each member of an object that is not null, and keeps the object's other members.
    mutating func setMembers(_ path: String, _ object: JSON) throws {
        for (key, value) in object.entries where value != .null { try set("\(path).\(key)", to: value) }
    }

    /// Applies an option's value: nil changes nothing, and an empty one removes the setting.
    mutating func applyOptionValue(_ path: String, _ value: String?) throws {
        guard let value else { return }
        if value.isEmpty { try removeWithEmptyParents(path) } else { try set(path, to: value) }
    }

    /// Removes a setting, and the objects and lists that this leaves empty.
    mutating func removeWithEmptyParents(_ path: String) throws {
        guard has(path) else { return }
        try remove(path)
        if let parent = path.split(atLast: ".")?.before, keys(parent).isEmpty, itemPaths(parent).isEmpty {
            try removeWithEmptyParents(parent)
        }
    }
}

extension JSON {
    /// The members of an object.
    var entries: [(name: String, value: JSON)] { if case .members(let members) = self { members } else { [] } }
}

extension String {
    var jsonQuoted: String { String(decoding: json.bytes, as: UTF8.self) }

    var listItems: [String] { split { $0 == "," || $0 == " " }.map(String.init) }
}
