internal import Authentication
internal import Logging
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// Supplies the password or the access tokens of one login, at an upstream or a mailbox. Confined to the loop.
final class LoginSecrets {
    struct Secret: Equatable {
        var text: Sensitive<String>
        var expiry = Instant.distantFuture
    }

    let accessTokens: AccessTokens?
    private let login: UpstreamLogin
    private let name: String
    private let host: NodeHost
    private var lastSecret: Secret?
    /// Why the secret file was unusable at the last login; each reason is logged once.
    private var secretFileFailure: SecretFile.Refusal?

    /// - Parameter name: Names the login in the log.
    init(_ login: UpstreamLogin, of name: String, _ host: NodeHost) {
        (self.login, self.name, self.host) = (login, name, host)
        accessTokens = if case .oauth(let client) = login.secret { AccessTokens(client, of: name, host) } else { nil }
    }

    /// The secret for the next login.
    ///
    /// - Parameter rejected: The secret that the server has just rejected.
    func secret(replacing rejected: Secret? = nil) async throws(ConnectionSetupFailure) -> Secret? {
        guard let accessTokens else {
            guard let file = login.files.first else { return nil }
            return try await readSecret(file.path)
        }
        do throws(TokenRequest.Failure) {
            let token = try await accessTokens.token(replacing: rejected?.text)
            return Secret(text: token.text, expiry: token.expiry)
        } catch {
            throw ConnectionSetupFailure(
                stage: .login, text: "no OAuth token: \(error.text)", isLoginNegotiationFailure: error.isPermanent)
        }
    }

    /// Reads the secret file at each login, so a change needs no reload. If that fails, the last secret is used.
    private func readSecret(_ path: String) async throws(ConnectionSetupFailure) -> Secret? {
        let found = await host.readerThread.run {
            Result { () throws(SecretFile.Refusal) in try SecretFile.readText(path) }
        }
        switch found {
        case .success(let bytes):
            (lastSecret, secretFileFailure) = (Secret(text: Sensitive(String(decoding: bytes, as: UTF8.self))), nil)
        case .failure(let error):
            if error != secretFileFailure {
                host.log.log(
                    "upstream-secret-unusable", .warning,
                    [.init("upstream", name), .init("reason", error.text)])
            }
            secretFileFailure = error
            guard lastSecret != nil else {
                throw ConnectionSetupFailure(stage: .login, text: error.text, isLoginNegotiationFailure: true)
            }
        }
        return lastSecret
    }
}
