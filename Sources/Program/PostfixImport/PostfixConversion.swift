package import Primitives

/// A Postfix relay's settings as a Baton configuration, and a list of everything that will behave differently.
package struct PostfixConversion {
    /// Sections of the configuration file, without `node` and `cluster`.
    package private(set) var configurationLines: [String] = []
    /// The content of the password, certificate, key and alias files that `configurationLines` refers to, by file name.
    package let generatedFiles: [String: [UInt8]]
    /// What will behave differently. Each note starts with the setting or table entry that it concerns, and none
    /// contains a password.
    package let behaviourDifferences: [String]
    /// Settings of Postfix's own installation and tuning, which need no counterpart.
    package let ignoredSettings: [String]

    /// - Parameters:
    ///   - relayFrom: Replaces the networks that Postfix trusts.
    ///   - balancer: The address from which PROXY headers are accepted.
    package init(
        _ postfix: any PostfixInstallation, relayFrom: [AddressRange]? = nil, balancer: String? = nil
    ) throws(ImportFailure) {
        let converter = try Converter(postfix)
        var server = try converter.smtpSettings(relayFrom: relayFrom, balancer: balancer)
        let transports = TransportConverter(converter)
        let senders = SenderRewriting(converter)
        let (upstreams, routes) = try transports.convert(renamedSenders: senders.sendersRewrittenByGenericMap)
        let headers = HeaderChecksConverter(converter)
        if headers.hidesClientInReceived { server.append(.init("hideClient", .bool(true))) }
        let sections: [Setting] = [
            .init("smtp", .object(server)), .init("upstreams", .list(upstreams)), .init("routes", .list(routes)),
            .init("rewrite", .list(headers.rules + senders.rules)),
            .init("dkim", .list(OpenDKIMConverter(converter)?.convertKeys() ?? [])),
            .init("recipients", .object(RecipientRewriting(converter, transports).recipientSettings())),
            .init("delivery", .object(converter.deliverySettings())),
        ]
        for section in sections where !section.value.isEmpty || section.key == "upstreams" {
            configurationLines += section.lines(indent: "  ")
        }
        ignoredSettings = converter.reportUnconvertedSettings()
        (generatedFiles, behaviourDifferences) = (converter.generatedFiles, converter.behaviourDifferences)
    }
}
