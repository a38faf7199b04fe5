package import Configuration
package import HTTP
internal import EventLoop
package import Submission
internal import Synchronization

/// The listener of the sending API (`api.listen`).
package final class SendingServer: Sendable {
    package let server: ReloadableServer
    private let maximumMessageSize = MessageSizeLimit()

    /// Starts listening, if an address is configured.
    package init(
        _ configuration: Configuration, pipeline: Pipeline, keys: SendingKeys, idempotencyLog: IdempotencyLog,
        cluster: any SendingCluster
    ) throws(HTTPServerError) {
        let sender = MailSender(
            pipeline: pipeline, cluster: cluster, idempotencyLog: idempotencyLog, threads: PerAPIKeyThreads())
        pipeline.loop.post { _ in pipeline.controlHeaderHandler = SMTPToAPIAdapter(sender: sender) }
        maximumMessageSize.bytes.store(Int(configuration.smtp.maximumMessageSize.bytes), ordering: .relaxed)
        server = try ReloadableServer(
            "api.listen", on: configuration.api.listen, try SendingServer.options(configuration),
            SendingService(
                sendingAPI: SendingAPI(
                    sender: sender, keys: keys, maximumMessageSize: maximumMessageSize),
                cluster: cluster
            ).withQuarantineFilter)
    }

    /// Rereads the certificate and binds a changed address.
    package func prepareReload(_ configuration: Configuration) throws(HTTPServerError) -> PreparedChange {
        let change = try server.prepareReload(configuration.api.listen, try SendingServer.options(configuration))
        let size = Int(configuration.smtp.maximumMessageSize.bytes)
        return PreparedChange(
            commit: { [maximumMessageSize] in
                maximumMessageSize.bytes.store(size, ordering: .relaxed)
                await change.commit()
            }, cancel: change.cancel)
    }

    package var clients: HTTPClientTracker { server.clients }

    package func stop() async { await server.stop() }

    private static func options(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard configuration.api.listen != nil else { return options }
        // Leave room for Base64, which adds a third, and for percent-encoding of its `+` and `/`.
        options.maximumBody = Int(configuration.smtp.maximumMessageSize.bytes) * 3 / 2 + 1 << 20
        // Resend's SDKs encode an attachment as a JSON array of numbers, with up to five characters per byte.
        options.bodyLimitMultipliers = ["emails": 3]
        options.maximumConnections = UInt32(Configuration.maximumAPIConnections)
        (options.wantsHeaders, options.trustedProxies) = (true, configuration.trustedProxies)
        options.spoolDirectory = configuration.node.dataDirectory
        try options.readCertificate(configuration.api.certificateFile, configuration.api.privateKeyFile, "api")
        return options
    }
}
