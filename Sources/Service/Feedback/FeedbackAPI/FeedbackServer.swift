package import Configuration
internal import Feedback
internal import FeedbackRecording
internal import Glibc
package import HTTP
package import NodeServices
internal import Platform
internal import Primitives

/// The listener for upstreams' events (`feedback.listen`).
package final class FeedbackServer: Sendable {
    private let api: FeedbackAPI
    package let server: ReloadableServer
    private let thread = WorkThread("feedback-fetch")

    /// Starts listening, if an address is configured. Call it only after `AdminServer` has begun to handle peers' requests.
    package convenience init(
        _ configuration: Configuration, services: NodeServices
    ) throws(HTTPServerError) {
        try self.init(configuration, services: services, fetch: nil)
    }

    /// - Parameter fetch: A replacement HTTP client for tests; nil uses the network.
    init(
        _ configuration: Configuration, services: NodeServices, fetch: WebFetch?
    ) throws(HTTPServerError) {
        let process = services.process
        api = FeedbackAPI(
            process.feedback, log: process.log, credentials: try FeedbackServer.loadCredentials(configuration),
            fetch: fetch ?? WebFetch.curl(on: thread))
        server = try ReloadableServer(
            "feedback.listen", on: configuration.feedback.listen, try FeedbackServer.options(configuration),
            QuarantineGuard(api, services.state.quarantine, serviceName: "feedback"))
    }

    /// The bound port; 0 without a listener.
    package var port: UInt16 { server.port }
    package var clients: HTTPClientTracker { server.clients }

    /// Reads keys, secrets and the certificate again, and binds a changed address.
    package func prepareReload(_ configuration: Configuration) throws(HTTPServerError) -> PreparedChange {
        let proofs = try FeedbackServer.loadCredentials(configuration)
        let moved = try server.prepareReload(configuration.feedback.listen, try FeedbackServer.options(configuration))
        return PreparedChange(
            commit: { [api] in
                api.replaceCredentials(proofs)
                await moved.commit()
            }, cancel: moved.cancel)
    }

    package func stop() async {
        await server.stop()
        thread.stop()
    }

    private static func options(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard configuration.feedback.listen != nil else { return options }
        options.maximumBody = FeedbackAPI.maximumBodyBytes
        (options.wantsHeaders, options.trustedProxies) = (true, configuration.trustedProxies)
        try options.readCertificate(
            configuration.feedback.certificateFile, configuration.feedback.privateKeyFile, "feedback")
        return options
    }

    /// Throws if an upstream's key would keep the listener from starting.
    package static func checkKeys(_ configuration: Configuration) throws { _ = try loadCredentials(configuration) }

    private static func loadCredentials(_ configuration: Configuration) throws(HTTPServerError) -> [String: FeedbackAPI
        .UpstreamCredential]
    {
        var proofs: [String: FeedbackAPI.UpstreamCredential] = [:]
        guard configuration.feedback.listen != nil else { return proofs }
        for upstream in configuration.upstreams {
            guard let feedback = upstream.feedback else { continue }
            var proof = FeedbackAPI.UpstreamCredential(form: feedback.form, topics: Set(feedback.topics))
            let name = "upstream \(upstream.name): feedback"
            if let file = feedback.secretFile {
                do throws(SecretFile.Refusal) {
                    proof.secret = Sensitive(try SecretFile.read(file))
                } catch {
                    throw HTTPServerError(text: "\(name).secretFile: \(error.text)")
                }
            }
            if feedback.form == .resend {
                guard let key = ResendEvents.key(in: proof.secret.revealed) else {
                    throw HTTPServerError(
                        text: "\(name).secretFile: expected the webhook's signing secret, which begins with whsec_")
                }
                proof.secret = Sensitive(key)
            }
            if let file = feedback.publicKeyFile {
                proof.key = PublicKey.publicKey(text: Array(try text(of: file, "\(name).publicKeyFile").utf8))
                guard proof.key != nil else {
                    throw HTTPServerError(
                        text: "\(name).publicKeyFile: \(file) contains no public key (PEM, or base64 of DER)")
                }
            }
            if let file = feedback.certificateFile {
                proof.key = PublicKey.fromCertificate(pem: Array(try text(of: file, "\(name).certificateFile").utf8))
                guard proof.key != nil else {
                    throw HTTPServerError(text: "\(name).certificateFile: \(file) contains no certificate (PEM)")
                }
            }
            proofs[upstream.name] = proof
        }
        return proofs
    }

    private static func text(of file: String, _ name: String) throws(HTTPServerError) -> String {
        guard let bytes = SmallFile.read(file) else {
            throw HTTPServerError(text: "\(name): \(file) cannot be read, or is larger than \(SmallFile.limit) bytes")
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
