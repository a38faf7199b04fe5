internal import FoundationEssentials
package import Primitives

/// A request to an OAuth 2 token endpoint (RFC 6749 §4.4.2, §6), and the parser of its response (§5).
package struct TokenRequest: Sendable {
    package struct Grant: Hashable, Sendable {
        package var accessToken: Sensitive<String>
        package var lifetime: Duration
        /// A new refresh token, which replaces the one in the request.
        package var refreshToken: Sensitive<String>?
    }

    package struct Failure: Error, Hashable, Sendable {
        /// A one-line description, without secrets.
        package var text: String
        /// The credentials are at fault, so a quick retry would not help.
        package var isPermanent: Bool

        package init(_ text: String, isPermanent: Bool) { (self.text, self.isPermanent) = (text, isPermanent) }
    }

    private static let maximumReasonLength = 400
    /// The lifetime in seconds that is assumed without `expires_in`. Microsoft's and Google's tokens last about an
    /// hour.
    private static let defaultLifetimeSeconds = 3600.0

    private let clientID: String
    private let clientSecret: Sensitive<String>
    private let refreshToken: Sensitive<String>?
    private let scope: String?

    package init(clientID: String, clientSecret: String, refreshToken: String?, scope: String?) {
        (self.clientID, self.clientSecret, self.refreshToken, self.scope) = (
            clientID, Sensitive(clientSecret), refreshToken.map { Sensitive($0) }, scope
        )
    }

    /// The URL-encoded form. It includes the client's credentials (§2.3.1), as Microsoft and Google document it.
    package var body: [UInt8] {
        let fields: KeyValuePairs<String, String?> = [
            "grant_type": refreshToken == nil ? "client_credentials" : "refresh_token", "client_id": clientID,
            "client_secret": clientSecret.revealed, "refresh_token": refreshToken?.revealed, "scope": scope,
        ]
        let pairs = fields.compactMap { name, value in value.map { "\(name)=\($0.percentEncoded)" } }
        return Array(pairs.joined(separator: "&").utf8)
    }

    package func parseGrant(status: Int, body: [UInt8]) throws(Failure) -> Grant {
        // A body that is not JSON, such as a proxy's HTML error page, is ignored: the error gives only the status.
        let response = try? JSONDecoder().decode(Response.self, from: Data(body))
        guard status == 200, let token = response?.accessToken else {
            let reason = [response?.error, response?.errorDescription].compactMap(\.self).joined(separator: ": ")
            let text = reason.isEmpty ? "the response has neither a token nor an OAuth error" : redacted(reason)
            throw Failure("HTTP \(status): \(text)", isPermanent: [400, 401, 403].contains(status))
        }
        // A control character would end the token inside the XOAUTH2 response.
        guard !token.isEmpty, token.utf8.allSatisfy({ $0 >= 0x20 && $0 < 0x7f }) else {
            throw Failure("the access token is empty or not printable ASCII", isPermanent: false)
        }
        let seconds = response?.expiresIn.flatMap { $0.isFinite ? $0 : nil } ?? TokenRequest.defaultLifetimeSeconds
        return Grant(
            accessToken: Sensitive(token), lifetime: .seconds(min(max(seconds, 1), 86_400)),
            refreshToken: refreshToken == nil || response?.refreshToken == ""
                ? nil : response?.refreshToken.map { Sensitive($0) })
    }

    /// Removes the secrets from an error text, because some servers quote the request.
    private func redacted(_ reason: String) -> String {
        let secrets = [refreshToken, clientSecret].compactMap { $0?.revealed }.flatMap { [$0, $0.percentEncoded] }
        let text = secrets.filter { !$0.isEmpty }.reduce(reason) { $0.replacing(bytes: $1, with: "[secret]") }
        return String(String.UnicodeScalarView(text.unicodeScalars.prefix(TokenRequest.maximumReasonLength)))
            .escapingScalars { $0.isTerminalControl ? " " : nil }
    }

    private struct Response: Decodable {
        enum CodingKeys: String, CodingKey {
            case accessToken = "access_token"
            case refreshToken = "refresh_token"
            case expiresIn = "expires_in"
            case error
            case errorDescription = "error_description"
        }

        let accessToken, refreshToken, error, errorDescription: String?
        let expiresIn: Double?

        /// A field of an unexpected type counts as absent.
        init(from decoder: any Decoder) throws {
            let fields = try decoder.container(keyedBy: CodingKeys.self)
            func text(_ key: CodingKeys) -> String? { try? fields.decode(String.self, forKey: key) }
            (accessToken, refreshToken) = (text(.accessToken), text(.refreshToken))
            (error, errorDescription) = (text(.error), text(.errorDescription))
            // Version 1 of Microsoft's endpoint sends `expires_in` as a string.
            expiresIn = (try? fields.decode(Double.self, forKey: .expiresIn)) ?? text(.expiresIn).flatMap(Double.init)
        }
    }
}
