internal import EventLoop
internal import HTTP
package import Primitives
package import SMTP

/// Downloads a domain's MTA-STS policy from its web server (RFC 8461 §3.3).
package enum STSPolicyFile {
    package struct Failure: Error, Hashable, Sendable {
        package var text: String

        package init(text: String) { self.text = text }
    }

    /// The largest policy file in bytes (RFC 8461 §3.3).
    private static let maximumSize = 64 << 10
    private static let timeout = Duration.seconds(10)

    /// Requests the policy from the server at this address, whose certificate must match the domain. Blocks.
    ///
    /// - Parameter caFile: Replaces the system's certificate authorities.
    package static func fetch(
        _ domain: String, at address: IPAddress, caFile: String? = nil
    ) -> Result<STSPolicy, Failure> {
        let url = "https://mta-sts.\(domain)/.well-known/mta-sts.txt"
        var client = HTTPClient(timeout: timeout, maximumResponseSize: maximumSize)
        client.connectAddress = SocketAddress.ip(address, port: 443).description
        client.caFile = caFile
        do throws(HTTPClient.Failure) {
            let (status, body) = try client.send(to: url)
            guard status == 200 else { return .failure(Failure(text: "\(url) returned HTTP \(status)")) }
            guard let policy = STSPolicy(file: body) else {
                return .failure(Failure(text: "\(url) is not a valid MTA-STS policy (RFC 8461 §3.2)"))
            }
            return .success(policy)
        } catch {
            return .failure(Failure(text: "\(url): \(error.text)"))
        }
    }
}
