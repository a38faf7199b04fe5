/// How Baton logs in to an upstream. It holds the paths of secrets, which are read when they are needed.
package struct UpstreamLogin: Hashable, Sendable {
    package enum Secret: Hashable, Sendable {
        case password(file: String)
        /// An OAuth 2 access token that another program renews.
        case token(file: String)
        case oauth(OAuthClient)
    }

    /// Baton's registration at an OAuth 2 authorization server.
    package struct OAuthClient: Hashable, Sendable {
        package var tokenURL: String
        package var id: String
        package var secretFile: String
        /// Selects the refresh token grant (RFC 6749 §6) instead of the client credentials grant (§4.4).
        package var refreshTokenFile: String?
        package var scope: String?
        package var caFile: String?

        package init(tokenURL: String, id: String, secretFile: String) {
            (self.tokenURL, self.id, self.secretFile) = (tokenURL, id, secretFile)
        }
    }

    package var user: String
    package var secret: Secret
    package var isAllowedWithoutTLS = false

    package init(user: String, secret: Secret) {
        self.user = user
        self.secret = secret
    }

    /// The files with secrets, and their keys in the configuration.
    package var files: [(key: String, path: String)] {
        switch secret {
        case .password(let file): [("passwordFile", file)]
        case .token(let file): [("tokenFile", file)]
        case .oauth(let client):
            [("oauth.clientSecretFile", client.secretFile)]
                + (client.refreshTokenFile.map { [("oauth.refreshTokenFile", $0)] } ?? [])
        }
    }
}
