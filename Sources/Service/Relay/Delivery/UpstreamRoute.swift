internal import Authentication
internal import EventLoop
internal import Logging
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// An upstream with its addresses, TLS settings and credentials. Confined to the loop.
final class UpstreamRoute {
    /// A password or an access token.
    struct Secret: Equatable {
        var text: String
        var expiry = Instant.distantFuture
    }

    let upstream: Upstream
    let addresses: UpstreamAddresses
    var tls: UpstreamTLS
    private(set) var accessTokens: AccessTokens?
    private let host: NodeHost
    private let isAmazonSES: Bool
    private var lastSecret: Secret?
    /// Why the secret file was unusable at the last login; each reason is logged once.
    private var secretFileFailure: SecretFile.Refusal?

    init(_ upstream: Upstream, _ resolver: Resolver, _ tls: UpstreamTLS, _ host: NodeHost) {
        (self.upstream, self.tls, self.host) = (upstream, tls, host)
        addresses = UpstreamAddresses(upstream, resolver)
        isAmazonSES = upstream.isAmazonSES
        if case .oauth(let client) = upstream.login?.secret {
            accessTokens = AccessTokens(client, of: upstream.name, host)
        }
    }

    /// Nil if headers need no editing. The SMTP greeting is checked to recognise Amazon SES behind a proxy or a private host name.
    func headerEditor(greeting: [UInt8]) -> HeaderEditor? {
        let isSES = isAmazonSES || String(decoding: greeting, as: UTF8.self).contains(bytes: "SimpleEmailService")
        return HeaderEditor(
            defaultFields: upstream.defaultHeaders, keepsOneSignature: upstream.singleSignature ?? isSES,
            replacedFields: isSES ? Upstream.fieldsReplacedBySES : [])
    }

    /// The usable SASL mechanisms, best first; empty without a login.
    var saslMechanisms: [String] {
        let known: [SASLClientExchange.Mechanism] =
            switch upstream.login?.secret {
            case .password: [.scramSHA256, .plain, .login]
            case .token, .oauth: [.xoauth2]
            case nil: []
            }
        return known.map(\.rawValue)
    }

    func makeSASLExchange(_ mechanism: String, _ secret: Secret?) -> SASLClientExchange? {
        guard let login = upstream.login, let secret, let mechanism = SASLClientExchange.Mechanism(rawValue: mechanism)
        else { return nil }
        return SASLClientExchange(mechanism, user: login.user, secret: secret.text)
    }

    /// The secret for the next login; nil if the upstream needs none.
    ///
    /// - Parameter rejected: The secret that the upstream has just rejected.
    func secret(replacing rejected: Secret? = nil) async throws(ConnectionSetupFailure) -> Secret? {
        guard let accessTokens else {
            guard let file = upstream.login?.files.first else { return nil }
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
            (lastSecret, secretFileFailure) = (Secret(text: String(decoding: bytes, as: UTF8.self)), nil)
        case .failure(let error):
            if error != secretFileFailure {
                host.log.log(
                    "upstream-secret-unusable", .warning,
                    [.init("upstream", upstream.name), .init("reason", error.text)])
            }
            secretFileFailure = error
            guard lastSecret != nil else {
                throw ConnectionSetupFailure(stage: .login, text: error.text, isLoginNegotiationFailure: true)
            }
        }
        return lastSecret
    }
}
