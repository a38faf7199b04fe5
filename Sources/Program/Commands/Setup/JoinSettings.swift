internal import Configuration
internal import EventLoop
internal import FoundationEssentials
package import NodeServices
internal import Platform
internal import Primitives
internal import Relay

/// The data that a node sends to a joining host: its configuration, and the referenced files in the same directory.
package struct JoinSettings: Codable, Sendable {
    private var text = Data()
    private var files: [String: Data] = [:]
    private var failure: String?

    package static func serveToJoiningHosts(_ path: String, _ services: NodeServices) async {
        await services.process.answerJoiningHosts { client in
            let thread = WorkThread("join")
            defer { thread.stop() }
            let caller = Caller(name: "invitation", reason: "", clientAddress: client, auditAction: "setup")
            await services.audit(AuditedChange("copy of the configuration and its secrets"), by: caller)
            // Encoding strings and bytes cannot fail.
            return await thread.run { Array((try? JSONEncoder().encode(JoinSettings(path))) ?? Data()) }
        }
    }

    private init(_ path: String) {
        // Use only half of the size limit, to leave room for base64 encoding and JSON escaping.
        var room = JoinProtocol.maximumResponseSize / 2
        func read(_ path: String) throws -> Data {
            let file = try OpenFile(path, .read)
            let size = Int(clamping: try file.size)
            guard size <= room else { throw ConfigurationProblem(path: path, line: 0, text: "too large to copy") }
            room -= size
            return Data(try file.read(at: 0, count: size))
        }
        let directory = path.split(atLast: "/")?.before ?? "."
        do {
            text = try read(path)
            for name in Set(
                try ConfigurationText(Array(text)).referencedFiles.compactMap { $0.relativePath(in: directory) })
            {
                files[name] = try read("\(directory)/\(name)")
            }
        } catch {
            failure = "\(error)"
        }
    }

    /// Fetches the settings from the first invited node that sends them. Returns this host's configuration and accompanying files.
    ///
    /// - Parameter own: The file with this host's identity and host name.
    static func fetch(_ invitation: Invitation, for own: ConfigurationEditor, directory: String)
        async throws -> (text: [UInt8], files: [String: [UInt8]])
    {
        let secrets = try ClusterSecrets([Array(invitation.secret.utf8)], cluster: invitation.cluster ?? "baton")
        var failures: [String] = []
        for node in invitation.hosts.compactMap({ HostPort(text: ClusterPlan.addressWithPort($0)) }) {
            do {
                let (bytes, local) = try await JoinProtocol.fetch(from: node, secrets: secrets)
                let offer = try? JSONDecoder().decode(Self.self, from: Data(bytes))
                guard let offer, offer.failure == nil else {
                    failures.append("\(node): \(offer?.failure ?? "it sent no settings")")
                    continue
                }
                let theirs = try ConfigurationText(Array(offer.text))
                let ours = try SetupTemplate.makeConfiguration(
                    for: own, sections: offer.hostSpecificSections(own.hostname, local)
                ).text
                var files: [String: [UInt8]] = [:]
                for file in theirs.referencedFiles {
                    guard let name = file.relativePath(in: directory) else { continue }
                    if file.isNodeLocal, unreadableReason("\(directory)/\(name)") == nil { continue }
                    files[name] = offer.files[name].map(Array.init)
                }
                return (try ours.adoptingSharedSettings(of: theirs).bytes, files)
            } catch {
                failures.append("\(node): \(error)")
            }
        }
        throw CommandFailure(
            "no node sent the settings (\(printable(failures.joined(separator: "; ")))). Start the first host's node, "
                + "and open its cluster port to this host; for a current invitation, run there: "
                + "baton setup --print invitation")
    }

    /// Builds this host's local settings. A listener that the other node binds to its own address is bound to `address`.
    private func hostSpecificSections(_ hostname: String, _ address: String) -> [String] {
        func moved(_ theirs: HostPort) -> HostPort {
            theirs.isUnspecified || theirs.isLoopback ? theirs : HostPort(host: address, port: theirs.port)
        }
        let other = Configuration.read(Array(text)).configuration
        let listeners = other?.smtp.listeners.map(\.address) ?? []
        var lines = ["  smtp: {", "    hostname: \(hostname.jsonQuoted),"]
        if listeners.map(moved) != listeners {
            lines.append("    listeners: [\(listeners.map { "{ address: \"\(moved($0))\" }," }.joined())],")
        }
        let services = other?.httpListeners.filter { !$0.address.isUnspecified } ?? []
        return lines + ["  },"] + services.map { "  \($0.name): { listen: \"\(moved($0.address))\" }," }
    }
}
