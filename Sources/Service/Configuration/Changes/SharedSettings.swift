package import FoundationEssentials
internal import Platform
internal import Primitives

extension Configuration {
    fileprivate static var nodeLocalSettingPaths: [String] {
        Setting.all.filter { $0.setting.scope == .local }.map(\.path)
    }
}

/// Separates node-local settings from those that all nodes share.
///
/// Setting paths in this file omit list indices.
extension ConfigurationText {
    /// Local settings that are never copied to another node.
    private static let nodeIdentityPaths = Set(
        Configuration.nodeLocalSettingPaths.map { ".\($0)" } + [".upstreams.helo", ".upstreams.sourceAddresses"])
    /// The paths or keys of local settings that are copied only to nodes that lack them.
    private static let settingsCopiedIfMissing: Set = [
        ".cluster.name", ".cluster.peers", ".cluster.secretFiles", ".smtp.listeners.address", ".smtp.certificates",
        ".variables", "listen", "certificateFile", "privateKeyFile",
    ]

    private func path(in parent: String) -> String { key.isEmpty ? parent : "\(parent).\(key)" }

    private func isNodeLocal(at path: String) -> Bool {
        Self.nodeIdentityPaths.contains(path) || Self.settingsCopiedIfMissing.contains(path)
            || Self.settingsCopiedIfMissing.contains(key)
    }

    package var nodeName: String? { self["node"]?["name"]?.string }

    /// This node's file with the shared settings of another file.
    package func adoptingSharedSettings(of other: Self) throws(ConfigurationProblem) -> Self {
        var result = self
        // A service that listens on a wildcard address is copied to all nodes, so also remove it when the applied file
        // lacks it. An applied file without a node name has only shared settings, so it removes no service.
        if other.nodeName != nil {
            result.children.removeAll {
                $0.key != "cluster" && $0["listen"]?.isWildcardAddress == true && other[$0.key] == nil
            }
        }
        // Reparsing can attach a comment to a neighbouring entry. Repeat until the text is stable, so the merge is idempotent.
        for _ in 0..<4 {
            var merged = Self.merge(result, other, at: "") ?? result
            // Keep this file's leading and trailing comments, which usually describe the node.
            (merged.leadingTrivia, merged.trailingTrivia) = (leadingTrivia, trailingTrivia)
            if merged.bytes == result.bytes { break }
            result = try Self(merged.bytes)
        }
        return result
    }

    private static func merge(_ own: Self?, _ new: Self?, at parent: String) -> Self? {
        guard var result = new ?? own else { return nil }
        let path = result.path(in: parent)
        if result.isNodeLocal(at: path) {
            return own
                ?? (nodeIdentityPaths.contains(path) || result.key == "listen" && !result.isWildcardAddress ? nil : new)
        }
        if result.isObject {
            let (owned, given) = (own?.isObject == true ? own?.children ?? [] : [], new?.children ?? [])
            var unmatched = Dictionary(owned.map { ($0.key, $0) }) { first, _ in first }
            result.children = given.compactMap { merge(unmatched.removeValue(forKey: $0.key), $0, at: path) }
            for (index, child) in owned.enumerated() where unmatched[child.key] != nil {
                // If a nested object, such as an upstream's `feedback`, was removed, drop its local settings too.
                guard path.isEmpty || !child.isObject, let local = merge(child, nil, at: path) else { continue }
                result.children.insert(local, at: min(index, result.children.count))
            }
            // Omit the section if this node has no listener for the service.
            if [".api", ".tracking"].contains(path), result["listen"] == nil, new?["listen"] != nil { return nil }
            if result.children.isEmpty, new?.children.isEmpty != true { return nil }
        } else if let new {
            let pairs = new.pairItems(with: own?.value.isList == true ? own?.children ?? [] : [])
            result.children = pairs.compactMap { merge($0, $1, at: path) }
        } else {
            return nil
        }
        guard let own else { return result }
        let areObjectsOrLists = own.isObject && result.isObject || own.value.isList && result.value.isList
        for comment in [\Self.leadingTrivia, \.trailingTrivia]
            + (areObjectsOrLists ? [\.openingText, \.innerTrivia] : [])
        where own[keyPath: comment].contains(0x2f) && !result[keyPath: comment].contains(0x2f) {
            result[keyPath: comment] = own[keyPath: comment]
        }
        return result
    }

    /// Pairs each item of this list with the corresponding item, if any, of the node's own list.
    private func pairItems(with owned: [Self]) -> [(own: Self?, new: Self)] {
        var pairs: [(own: Self?, new: Self)] = children.map { (nil, $0) }
        var unmatched = Set(owned.indices)
        func match(by name: (Self) -> String?) {
            var candidates = Dictionary(grouping: unmatched.sorted(by: >)) { name(owned[$0]) }
            for index in pairs.indices where pairs[index].own == nil {
                guard let name = name(children[index]), let found = candidates[name]?.popLast() else { continue }
                pairs[index].own = owned[found]
                unmatched.remove(found)
            }
        }
        match { $0["name"]?.string ?? $0["address"]?.string ?? $0.comparisonText }
        guard key == "listeners" else { return pairs }
        match { $0.hostAndPort?.after }
        // Match the remaining listeners by TLS mode, because nodes on one machine use different ports.
        match { $0["address"]?.isWildcardAddress == true ? nil : $0["tls"]?.string == "implicit" ? "smtps" : "smtp" }
        // A new listener on the other host's address gets the corresponding address of this host.
        for index in pairs.indices where pairs[index].own == nil {
            guard let (host, port) = children[index].hostAndPort,
                children[index]["address"]?.isWildcardAddress == false,
                let ownHost = pairs.first(where: { $0.own != nil && $0.new.hostAndPort?.before == host })?.own?
                    .hostAndPort?
                    .before
            else { continue }
            pairs[index].own = try? Self(Array("{ address: ".utf8) + JSON.text("\(ownHost):\(port)").bytes + ",}".utf8)
        }
        return pairs
    }

    private var comparisonText: String {
        "\(key) \(value.diagnosticDescription) \(children.map(\.comparisonText).joined(separator: ","))"
    }
    private var hostAndPort: (before: String, after: String)? { self["address"]?.string?.split(atLast: ":") }
    private var isWildcardAddress: Bool { ["0.0.0.0", "[::]"].contains(string?.split(atLast: ":")?.before) }

    // MARK: Files

    package struct ReferencedFile: Hashable, Sendable {
        /// As written in the configuration.
        package let path: String
        /// True for certificates and access tokens, which each node may renew by itself.
        package let isNodeLocal: Bool

        package init(path: String, isNodeLocal: Bool = false) { (self.path, self.isNodeLocal) = (path, isNodeLocal) }

        /// The path relative to the configuration's directory; nil if it lies outside, or depends on a variable.
        package func relativePath(in directory: String) -> String? {
            let name = path.removing(prefix: directory + "/") ?? path
            let isOutside = name.hasPrefix(bytes: "/") || name.split(bytes: "/").contains("..")
            return isOutside || name.utf8.contains { $0 == 0 || $0 == UInt8(ascii: "$") } ? nil : name
        }

        /// The path to open; nil unless the file is in the configuration's directory. Symbolic links that lead out of
        /// the directory are refused, because the node's user could plant one to make root read another file.
        package func resolvedPath(beside configuration: String) -> String? {
            let directory = parentDirectory(of: configuration)
            let (location, real) = (resolve(path, directory), FileAccess.resolved(resolve(".", directory)))
            guard let name = relativePath(in: real) ?? relativePath(in: directory) else { return nil }
            return FileAccess.isInside(FileAccess.resolved("\(real)/\(name)"), real) ? location : nil
        }
    }

    /// The readable files that the settings name in the configuration's directory. Validation reports the missing ones.
    package func readFiles(beside configuration: String) -> [String: Data] {
        referencedFiles.reduce(into: [:]) { $0[$1.path] = $1.resolvedPath(beside: configuration).flatMap(Self.content) }
    }

    /// Nil unless the path is a readable regular file of at most 64 MiB. No setting accepts a larger one.
    package static func content(of path: String) -> Data? {
        guard unreadableReason(path) == nil, let file = try? OpenFile(path, .read), let size = try? file.size,
            size <= 64 << 20
        else { return nil }
        return try? Data(file.read(at: 0, count: Int(size)))
    }

    /// The files that the settings name, except the cluster's secrets.
    package var referencedFiles: [ReferencedFile] { referencedFiles(in: "") }

    private func referencedFiles(in parent: String) -> [ReferencedFile] {
        let path = path(in: parent)
        if let string, string != "off", key.hasSuffix("File") || key == "replyRules" {
            let isAccessToken = key == "tokenFile" && !path.hasPrefix(bytes: ".admin.")
            return [ReferencedFile(path: string, isNodeLocal: isNodeLocal(at: path) || isAccessToken)]
        }
        return Self.headerObjectKeys.contains(key) || key == "aliases"
            ? [] : children.flatMap { $0.referencedFiles(in: path) }
    }
}
