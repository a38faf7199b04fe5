internal import Glibc
package import Relay

/// The listener by which applications send over HTTP (`api.listen`).
package final class SendingServer: Sendable {
    private let server: ReloadableServer
    private let reader = WorkThread("requests-read")

    /// Listens at once, where it is configured.
    package init(_ configuration: Configuration, _ relay: RelayHandle, source: any NodeSource) throws(HTTPServerError) {
        server = try ReloadableServer(
            "api.listen", on: configuration.api.listen, try SendingServer.options(configuration),
            SendingAPI(relay, source, reader: reader))
    }

    /// The real port; 0 without a listener.
    package var port: UInt16 { server.port }

    /// Reads the certificate again, and takes a new address; throws when one can't be used.
    package func prepareReload(_ configuration: Configuration) throws(HTTPServerError) -> PreparedChange {
        try server.prepare(configuration.api.listen, try SendingServer.options(configuration))
    }

    package func stop() async {
        await server.stop()
        reader.stop()
    }

    private static func options(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard configuration.api.listen != nil else { return options }
        // Base64 takes a third more, and percent signs before its `+` and `/` some more.
        options.maximumBody = Int(configuration.smtp.maximumMessageSize.bytes) * 3 / 2 + 1 << 20
        options.connections = UInt32(Configuration.apiConnections)
        options.wantsHeaders = true
        options.spoolDirectory = configuration.node.dataDirectory
        try options.readCertificate(configuration.api.certificateFile, configuration.api.privateKeyFile, "api")
        return options
    }
}
