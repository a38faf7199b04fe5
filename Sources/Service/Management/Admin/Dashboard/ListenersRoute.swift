internal import Configuration
internal import EventLoop
internal import NodeServices
internal import Primitives
internal import Relay

extension AdminAPI {
    func listeners(_ request: RoutedRequest) async -> ListenersAnswer {
        let own = ListenersAnswer.Node(
            services.process.currentConfiguration, await services.state.processFacts().certificates)
        guard !hasLocalScope(request) else { return ListenersAnswer(nodes: [own], silent: []) }
        let peers = await services.gatherFromPeers(Endpoints.listeners, timeout: PeerTimeout.listing)
        let nodes = [own] + peers.responses.flatMap(\.answer.nodes)
        return ListenersAnswer(nodes: nodes.sorted { $0.name < $1.name }, silent: peers.silent)
    }
}

extension ListenersAnswer.Node {
    fileprivate init(_ configuration: Configuration, _ certificates: [PresentedCertificate]) {
        name = configuration.node.name
        smtp = configuration.smtp.listeners.map {
            .init(
                host: $0.address.host, port: $0.address.port, tls: $0.tls.rawValue,
                authentication: $0.authentication.rawValue)
        }
        let apiTLS = configuration.api.certificateFile == nil ? "off" : "implicit"
        api = configuration.api.listen.map {
            .init(host: $0.host, port: $0.port, tls: apiTLS, authentication: "required")
        }
        relayFrom = configuration.smtp.relayFrom.map { "\($0)" }
        let files = [configuration.smtp.certificateFile, configuration.api.certificateFile]
        certificateNames = certificates.filter { files.contains($0.file) }.flatMap(\.certificate.dnsNames)
    }
}
