internal import Accounts
internal import AdminTypes
internal import NodeServices
internal import Platform
internal import SMTP
internal import SenderDomains
internal import Submission

private let keyOptions =
    [
        OptionSpec("subdomains", nil, "also signs mail from subdomains that have no key of their own"),
        OptionSpec("selector", "NAME", "the DKIM selector (default: a generated one)"),
        OptionSpec("key-file", "FILE", "imports an existing private key (PEM); needs --selector"),
    ] + AdminClient.options

let domainCommands = [
    CommandSpec(
        ["domain", "add"], "creates a DKIM key on all nodes and prints the DNS records", arguments: "DOMAIN",
        options: keyOptions,
        examples: [
            "baton domain add example.com", "baton domain add example.org --selector mail --key-file mail.private",
        ], run: addDomain),
    CommandSpec(
        ["domain", "list"], "lists the DKIM keys and the state of their DNS records", arguments: "[DOMAIN]",
        options: AdminClient.options, examples: ["baton domain list", "baton domain list example.com"], run: listDomains
    ),
    CommandSpec(
        ["domain", "rotate"], "creates the next DKIM key of a domain", arguments: "DOMAIN", options: keyOptions,
        examples: ["baton domain rotate example.com"], run: rotateDomain),
    CommandSpec(
        ["domain", "activate"], "signs with a new key without waiting for its DNS record", arguments: "DOMAIN",
        options: AdminClient.options, examples: ["baton domain activate example.com"],
        run: { try performDomainAction(Endpoints.activateDomain, $0) }),
    CommandSpec(
        ["domain", "remove"], "deletes a domain's DKIM keys on all nodes", arguments: "DOMAIN",
        options: AdminClient.options, examples: ["baton domain remove example.com"],
        run: { try performDomainAction(Endpoints.removeDomain, $0) }),
]

private func addDomain(_ arguments: Arguments) async throws -> Int32 {
    var request = try domainRequest(arguments)
    request.name = try arguments.positionals(1...1, "one domain")[0]
    let client = try AdminClient(arguments)
    return try client.show(Endpoints.addDomain, posting: request, arguments) { domain in
        printNewKey(of: domain)
        let sending = try client.call(Endpoints.sendingSetup.withLocalScope.query(.domain, domain.name))
        let terms = sending.nodes.flatMap(\.upstreams).map(\.spfTerms)
        var records = [ZoneRecord.monitorOnlyDMARCRecord(for: domain.name)]
        if !terms.isEmpty, !terms.contains([]) {
            records.insert(ZoneRecord(name: domain.name, value: SPFText.adding(terms.flatMap(\.self), to: nil)), at: 0)
        }
        Output.write(
            """

            Unless the domain already has \(records.count > 1 ? "SPF and DMARC records" : "a DMARC record"), also publish:

            \(records.map(\.zoneLine).joined(separator: "\n"))

            To check SPF, DKIM and DMARC, run: baton domain check \(domain.name)

            """)
    }
}

private func rotateDomain(_ arguments: Arguments) async throws -> Int32 {
    try AdminClient(arguments).show(
        Endpoints.rotateDomain[domainName(arguments)], posting: try domainRequest(arguments), arguments,
        text: printNewKey)
}

private func performDomainAction(_ endpoint: Endpoint<Attribution, DoneAnswer>, _ arguments: Arguments) throws -> Int32
{
    try AdminClient(arguments).postAndPrintOutcome(
        endpoint[domainName(arguments)], Attribution(by: operatorName), arguments)
}

private func domainName(_ arguments: Arguments) throws -> String {
    try arguments.positionals(1...1, "one domain")[0]
}

private func domainRequest(_ arguments: Arguments) throws -> DomainRequest {
    var request = DomainRequest()
    (request.selector, request.by) = (arguments.text("selector"), operatorName)
    if arguments.has("subdomains") { request.subdomains = true }
    guard let path = arguments.text("key-file") else { return request }
    guard request.selector != nil else {
        throw UsageError("--key-file needs the --selector under which the key is published")
    }
    switch readFile(path, limit: SmallFile.limit) {
    case .failure(let failure): throw CommandFailure("\(path) cannot be read: \(failure.text)")
    case .success(let bytes):
        do { request.key = String(decoding: try SigningKey(pem: bytes).pem, as: UTF8.self) } catch {
            throw CommandFailure("\(path) \(error)")
        }
    }
    return request
}

private func printNewKey(of domain: DomainsAnswer.Domain) {
    guard let key = domain.keys.first else { return }
    Output.writeLine(
        "Publish this DNS record. Baton signs with the key \(key.selector) as soon as it finds the record.")
    printRecord(of: key)
}

private func printRecord(of key: DomainsAnswer.Key) {
    Output.write("\n" + ZoneRecord(name: key.record.name, value: key.record.value).instructions)
}

private func listDomains(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(0...1, "at most one domain").first
    var answer = try AdminClient(arguments).call(Endpoints.domains)
    if let name {
        answer.domains.removeAll { $0.name != asciiDomain(name) }
        guard !answer.domains.isEmpty else { throw CommandFailure("\(name) has no key; see baton domain list") }
    }
    if arguments.has("json") {
        Output.write(try JSONText.bytes(answer))
    } else if answer.domains.isEmpty {
        Output.writeLine("no domain has a DKIM key; to create one, run: baton domain add DOMAIN")
    } else {
        var table = TextTable([
            ("DOMAIN", .left), ("SELECTOR", .left), ("SOURCE", .left), ("STATE", .left), ("DNS", .left),
        ])
        for domain in answer.domains {
            for key in domain.keys {
                let dns = key.dns.rawValue + (key.dnsDetail.map { ": \(printable($0))" } ?? "")
                table.add([domain.name, key.selector, key.source.rawValue, key.state.rawValue, dns])
            }
        }
        Output.write(table.text)
        if name != nil { answer.domains[0].keys.filter { $0.state != .retired }.forEach(printRecord) }
    }
    return 0
}
