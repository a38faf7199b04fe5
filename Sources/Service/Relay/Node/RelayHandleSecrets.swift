internal import Configuration
internal import Node
internal import Platform
internal import Routing

extension RelayHandle {
    /// Publishes the configuration's checksums again, because a password file has changed without a reload.
    package func republishConfigurationChecksums() async {
        let description = currentConfiguration.gossipedChecksums
        await onLoop { [host] in host.publishGossip(description) }
    }

    /// Checks the upstreams' token and password files, so that `status` reports a broken file before a login fails.
    func secretFileProblems() -> [Problem] {
        currentConfiguration.upstreams.compactMap { upstream in
            guard let file = upstream.login?.files.first?.path else { return nil }
            // `AccessTokens` reports the files of an OAuth client.
            if case .oauth = upstream.login?.secret { return nil }
            do throws(SecretFile.Refusal) {
                _ = try SecretFile.readText(file)
                return nil
            } catch {
                return Problem(
                    .upstreamSecretUnusable, severity: .warning,
                    summary: "the token or password file of \(upstream.name) cannot be used: \(error)",
                    effect: "logins fail unless an earlier secret is still valid",
                    automaticAction:
                        "uses the secret that it read last, if any, and reads the file again at each login",
                    remedy: "fix the file and the script that writes it; no reload is needed")
            }
        }
    }
}
