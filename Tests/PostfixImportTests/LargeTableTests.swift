import PostfixImport
import Primitives
import TestSupport
import Testing

/// A Postfix relay with one listener and one table, which is at `/table`.
private struct Installation: PostfixInstallation {
    var settings: String
    var table: [String]
    let belongsToThisMachine = true
    let hasIPv6 = false

    private static let defaults = """
        myhostname = relay.example.com
        inet_interfaces = all
        inet_protocols = ipv4
        mynetworks = 10.0.0.0/8
        smtpd_relay_restrictions = permit_mynetworks, reject
        default_transport = smtp
        relayhost = [default.example]:25

        """

    func run(_ program: String, _ arguments: [String]) -> (output: String, warnings: String) {
        switch arguments[0] {
        case "-x": (Self.defaults + settings, "")
        case "-M": ("smtp inet n - n - - smtpd\nsmtp unix - - n - - smtp", "")
        case "-s": (table.joined(separator: "\n"), "")
        default: ("", "")
        }
    }

    func read(_ path: String) -> [UInt8] { path == "/table" ? Array(table.joined(separator: "\n").utf8) : [] }
    func locate(_ path: String) -> String { path }
    func aliases(in path: String, domain: String) -> (targets: [String: [String]], problems: [String]) { ([:], []) }
}

/// At these sizes, a conversion that compares every pair of entries takes minutes.
@Suite(.timeLimited, .fullOnly)
struct LargeTableTests {
    @Test("a cidr table with thousands of scattered rejections is converted")
    func networks() throws {
        let table = (0..<8192).map { "10.\($0 >> 8).\($0 & 255).0/26\tREJECT" }
        let settings = "smtpd_client_restrictions = check_client_access cidr:/table"
        let lines = try PostfixConversion(Installation(settings: settings, table: table)).configurationLines.map(
            \.trimmed)
        let networks = lines.filter { $0.hasPrefix("\"10.") }
        #expect(networks.count == 2 * 8192 + 3)
        #expect(networks.prefix(3) == [#""10.0.0.64/26","#, #""10.0.0.128/25","#, #""10.0.1.64/26","#])
    }

    @Test("thousands of domains are grouped into routes by their next hop")
    func routes() throws {
        let table = (0..<12_000).map { "d\($0).example\tsmtp:[hop\($0 / 2).example]:25" }
        let installation = Installation(settings: "transport_maps = texthash:/table", table: table)
        let routes = try PostfixConversion(installation).configurationLines.map(\.trimmed).filter {
            $0.hasPrefix("{ recipientD")
        }
        #expect(routes.count == 6000)
        #expect(routes.contains(#"{ recipientDomain: ["d10.example", "d11.example"], upstreams: ["hop5.example"] },"#))
    }
}

extension String {
    fileprivate var trimmed: String { String(drop { $0 == " " }) }
}
