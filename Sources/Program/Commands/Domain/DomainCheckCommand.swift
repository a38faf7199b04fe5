internal import AdminTypes
internal import Configuration
internal import DNS
internal import EventLoop
internal import NodeServices
internal import Platform
internal import Primitives
internal import Relay
internal import SMTP
internal import SenderDomains

let domainCheckCommands = [
    CommandSpec(
        ["domain", "check"], "checks a sender domain's DNS records and suggests changes",
        arguments: "DOMAIN",
        options: [
            OptionSpec("dns", "ADDRESS", "the name server to query (default: this machine's resolver)")
        ]
            + AdminClient.options,
        examples: ["baton domain check example.net", "baton domain check example.net --dns 198.51.100.53"],
        run: checkDomain)
]

private func checkDomain(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(1...1, "one domain")[0]
    guard let domain = asciiDomain(name), isDomainName(domain), domain.contains(".") else {
        throw UsageError("expected a domain such as example.net, got \(name)")
    }
    var settings = DNSSettings()
    if let text = arguments.text("dns") {
        guard let server = SocketAddress(text) ?? IPAddress(text).map({ .ip($0, port: 53) }), server.address != nil
        else {
            throw UsageError("--dns: expected an address such as 198.51.100.53 or 127.0.0.1:5353, got \(text)")
        }
        settings.servers = [server]
    }
    let sending = try AdminClient(arguments).call(Endpoints.sendingSetup.query(.domain, domain))
    let answer = try await DNSResolver.withTemporaryResolver(settings) { resolver, _ in
        let worker = WorkThread("mta-sts")
        defer { worker.stop() }
        var check = DomainCheck(
            domain, sending,
            fetchSTSPolicy: { address in await worker.run { STSPolicyFile.fetch(domain, at: address) } },
            lookUp: { (name, type) async throws(DNSError) in try await resolver.lookUp(name, type) })
        return await check.run()
    }
    Output.write(arguments.has("json") ? try JSONText.bytes(answer) : Array(answer.text.utf8))
    return answer.lines.contains { $0.result == .fail } ? 1 : 0
}

extension DomainCheckAnswer {
    var text: String {
        Finding.text(
            lines.map {
                Finding(
                    result: $0.result, labelCells: [$0.check], text: $0.text, copyableLine: $0.record?.zoneLine ?? "",
                    isUntested: $0.untested == true)
            })
    }
}
