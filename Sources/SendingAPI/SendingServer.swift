package import Configuration
package import HTTP
internal import Platform
package import Submission

/// The listener of the sending API (`api.listen`).
package final class SendingServer: Sendable {
    private let server: ReloadableServer
    private let parser = WorkThread("requests-read")

    /// Starts listening, if an address is configured.
    package init(
        _ configuration: Configuration, pipeline: Pipeline, keys: SendingKeys, idempotencyLog: IdempotencyLog,
        cluster: any SendingCluster
    ) throws(HTTPServerError) {
        let sender = MailSender(pipeline: pipeline, cluster: cluster, idempotencyLog: idempotencyLog)
        server = try ReloadableServer(
            "api.listen", on: configuration.api.listen, try SendingServer.options(configuration),
            SendingAPI(sender: sender, keys: keys, parser: parser))
    }

    /// Rereads the certificate and binds a changed address.
    package func prepareReload(_ configuration: Configuration) throws(HTTPServerError) -> PreparedChange {
        try server.prepare(configuration.api.listen, try SendingServer.options(configuration))
    }

    package func stop() async {
        await server.stop()
        parser.stop()
    }

    private static func options(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard configuration.api.listen != nil else { return options }
        // Base64 adds a third, and percent-encoding its `+` and `/` a little more.
        options.maximumBody = Int(configuration.smtp.maximumMessageSize.bytes) * 3 / 2 + 1 << 20
        options.connections = UInt32(Configuration.apiConnections)
        options.wantsHeaders = true
        options.spoolDirectory = configuration.node.dataDirectory
        try options.readCertificate(configuration.api.certificateFile, configuration.api.privateKeyFile, "api")
        return options
    }
}
