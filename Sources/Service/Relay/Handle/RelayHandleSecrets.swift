internal import Configuration
internal import Node
internal import Platform
internal import Primitives
package import Routing
package import SMTP

extension RelayHandle {
    /// Publishes the configuration's checksums again, because a password file has changed without a reload.
    package func republishConfigurationChecksums() async {
        let description = currentConfiguration.gossipedChecksums
        await onLoop { [host] in host.publishGossip(description) }
    }

    /// The password or access token for a mailbox's next login.
    ///
    /// - Parameter rejected: The one that the server rejected last.
    package func secret(forMailbox login: UpstreamLogin, replacing rejected: String?) async -> Result<
        String, ConnectionSetupFailure
    > {
        await onLoopAsync { [self] _ in
            do throws(ConnectionSetupFailure) {
                let secret = try await deliveries.secrets(forMailbox: login).secret(
                    replacing: rejected.map { .init(text: Sensitive($0)) })
                return .success(secret?.text.revealed ?? "")
            } catch {
                return .failure(error)
            }
        }
    }
}

/// Checks the upstreams' token and password files, so that `status` reports a broken file before a login fails.
struct SecretFileProblems: ProblemSource {
    let upstreams: [Upstream]

    func reportStatus(in status: inout NodeStatus) {
        status.problems += upstreams.compactMap { upstream in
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
                    remedy: ["fix the file and the script that writes it; no reload is needed"])
            }
        }
    }
}
