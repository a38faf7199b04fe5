internal import Configuration
internal import EventLoop
internal import Platform

extension AdminClient {
    /// Selects the node by `--node`, `--socket`, `--data`, `--config`, in this order; otherwise the default data directory.
    ///
    /// - Parameters:
    ///   - invalidConfiguration: The exit status if the file of `--config` has errors.
    ///   - needsFile: Whether the command would fail on such errors anyway.
    init(_ arguments: Arguments, invalidConfiguration: Int32 = 2, needsFile: Bool = false) throws {
        ensureTracker = arguments.ensureTracker
        if let url = arguments.text("node") {
            target = try AdminClient.remote(
                url, tokenFile: arguments.text("token-file"), caFile: arguments.text("ca-file"))
        } else if let path = arguments.text("socket") {
            target = .unix(path)
        } else if let directory = arguments.text("data") {
            target = .unix(directory + "/admin.sock")
        } else if let path = arguments.text("config") {
            let reading = Configuration.load(path: path, readsNamedFiles: false)
            guard let configuration = reading.configuration else {
                let remedy =
                    needsFile ? [] : ["to reach a running node without this file, replace --config with --data DIR"]
                let lines = reading.errors.map { "\(path): \($0)" } + remedy
                throw CommandFailure(lines.joined(separator: "\n"), exitStatus: invalidConfiguration)
            }
            target = .unix(configuration.adminSocketPath)
        } else {
            target = .unix(Configuration.defaultDataDirectory + "/admin.sock")
        }
    }

    private static func remote(_ url: String, tokenFile: String?, caFile: String?) throws -> Target {
        var rest = Substring(url)
        let isTLS = rest.hasPrefix("https://")
        if isTLS { rest = rest.dropFirst(8) } else if rest.hasPrefix("http://") { rest = rest.dropFirst(7) }
        if rest.hasSuffix("/") { rest = rest.dropLast() }
        guard let address = HostPort(text: String(rest)), address.port > 0 else {
            throw UsageError("--node: expected a URL such as http://10.0.0.1:7480, got \(url)")
        }
        guard let tokenFile else { throw UsageError("--node needs --token-file FILE") }
        do throws(SecretFile.Refusal) {
            let token = String(decoding: try SecretFile.readText(tokenFile), as: UTF8.self)
            return .remote(url: "\(isTLS ? "https" : "http")://\(address)", token: token, caFile: caFile)
        } catch {
            throw UsageError("--token-file: \(error.text)")
        }
    }
}
