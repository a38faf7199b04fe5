internal import PostfixImport
internal import Primitives

/// A relay whose header checks, sender table and OpenDKIM files all have the same content.
private struct Installation: PostfixInstallation {
    var content: [UInt8]
    let belongsToThisMachine = true
    let hasIPv6 = false

    private static let settings = """
        inet_interfaces = all
        inet_protocols = ipv4
        mynetworks = 10.0.0.0/8
        smtpd_relay_restrictions = check_sender_access regexp:/table, permit_mynetworks, reject
        default_transport = smtp
        header_checks = regexp:/table
        smtpd_milters = unix:dkim
        """

    func run(_ program: String, _ arguments: [String]) -> (output: String, warnings: String) {
        (["-x": Self.settings, "-M": "smtp inet n - n - - smtpd\nsmtp unix - - n - - smtp"][arguments[0]] ?? "", "")
    }

    func read(_ path: String) -> [UInt8] {
        ["/table": content, "/opendkim.conf": Array("KeyTable /table\nSigningTable /table".utf8)][path] ?? []
    }
    func locate(_ path: String) -> String { path }
    func aliases(in path: String, domain: String) -> (targets: [String: [String]], problems: [String]) { ([:], []) }
}

func fuzzPostfixTable(_ bytes: [UInt8]) throws(Broken) {
    let text = String(decoding: bytes, as: UTF8.self)
    for entry in LookupTable(regularExpressions: text, name: "table").entries {
        try expect(!entry.key.contains(bytes: "?"), "a pattern has a wildcard that its expression lacks")
        try expect(!entry.value.contains(bytes: "$"), "a result has an unresolved substitution")
    }
    let lines = try? PostfixConversion(Installation(content: bytes)).configurationLines
    try expect(lines?.allSatisfy { !$0.utf8.contains(0x0a) } == true, "a table broke the conversion")
    let networks = LookupTable(networks: text, name: "table").entries.compactMap { NetworkSet(network: $0.key) }
    for (first, second) in zip(networks, networks.dropFirst()) {
        try expect(first.subtracting(second).intersection(second).isEmpty, "an excluded network is still included")
    }
}
