import HTTP
import NodeServices
import Synchronization
import TestSupport
import Testing

@Suite("The route table", .timeLimited)
struct RouteTableTests {
    final class Calls: Sendable {
        let log = Mutex<[String]>([])

        func add(_ name: String, _ request: RoutedRequest) -> [String] {
            log.withLock { $0.append("\(name) \(request.pathParameter) \(request.auditAction ?? "-")") }
            return [name]
        }
    }

    struct Item: MultiEndpointRequest, Codable {
        struct Part: Codable { var name = "" }
        enum CodingKeys: CodingKey { case name, tags, parts, colour }

        static let fields = BodyField.all(in: Item())

        var name: String?
        var tags: [String]?
        var parts: [Part]? = [Part()]
        var colour: Int?

        init() {}
        init(body: JSONBody) throws(ServiceError) { self = try body.decode(like: "{}") }
    }

    enum Parameter: String, QueryParameter { case to, from }

    static let show = Endpoint<Query<Parameter>, [String]>.get("items/{id}", .read, "")
    static let echo = Endpoint<Item, Item>.post("echo", .operate, audit: "echo").acceptingFields(.name, .tags, .parts)

    let calls = Calls()
    let table = RouteTable<Calls>([
        .bind(QueryEndpoint<[String]>.get("items/count", .read, "")) { $0.add("count", $1) },
        .bind(show) { $0.add("show", $1) },
        .bind(Endpoint<Attribution, [String]>.post("items/{id}/remove", .operate, audit: "item remove")) {
            $0.add("remove", $1)
        },
        .bind(Endpoint<Item, [String]>.post("items", .operate, audit: "item add", dryRun: .supported)) {
            $0.add("add", $1)
        },
        .bind(Endpoint<NoBody, [String]>.peerOnly("POST", "sync")) { $0.add("sync", $1) },
        .bind(echo) { _, _, item in item },
    ])

    private func status(_ method: String, _ path: String, as role: AdminRole?, body: String = "") async -> Int {
        let request = HTTPRequest(method: method, path: path, body: Array(body.utf8))
        return await table.respond(to: request, from: role.map { .user(name: "ann", role: $0) } ?? .peer, in: calls)
            .status
    }

    @Test("a handler gets its placeholder and audit action, and the first match wins")
    func dispatch() async {
        #expect(await status("GET", "/api/v1/items/count", as: .read) == 200)
        #expect(await status("GET", "/api/v1//items/7/", as: .read) == 200)
        #expect(await status("POST", "/api/v1/items/7/remove", as: .administer) == 200)
        #expect(await status("POST", "/api/v1/items", as: .operate, body: #"{"dryRun": true}"#) == 200)
        #expect(await status("POST", "/api/v1/sync", as: nil) == 200)
        #expect(
            calls.log.withLock { $0 } == ["count  -", "show 7 -", "remove 7 item remove", "add  item add", "sync  -"])
    }

    @Test("a request that the route's policy forbids never reaches the handler")
    func policy() async {
        #expect(await status("POST", "/api/v1/items/7/remove", as: .read) == 403)
        #expect(await status("POST", "/api/v1/items/7/remove", as: .operate, body: #"{"dryRun": true}"#) == 400)
        #expect(await status("POST", "/api/v1/items", as: .operate, body: #"{"dry_run": true}"#) == 400)
        #expect(await status("POST", "/api/v1/sync", as: .administer) == 404)
        #expect(await status("GET", "/api/v1/items/7/remove", as: .administer) == 404)
        #expect(await status("GET", "/other/items/7", as: .administer) == 404)
        #expect(await status("DELETE", "/api/v1/items/7", as: .administer) == 405)
        #expect(calls.log.withLock { $0 }.isEmpty)
    }

    @Test("a call is percent-encoded for HTTP, but not for peers")
    func addresses() {
        let call = Self.show["a b"].query(.to, "x&y").query(.from, nil)
        #expect(call.relativeURL == "items/a%20b?to=x%26y")
        #expect(call.request().path == "/api/v1/items/a b")
    }

    @Test("the known fields come from the request type")
    func fields() async {
        #expect(Self.echo.description.inputSummary == "name, tags[], parts[{name}]")
        let cases = [
            (#"{"name": "a", "by": "ann"}"#, #"{"name":"a"}"#),
            (#"{"colour": 1}"#, #"{"fieldWarnings":["colour: unknown field"#),
            (#"{"parts": [{"names": "a"}]}"#, #"{"error":"parts.names: unknown field; did you mean name?"#),
            (#"{"tags": [1]}"#, #"{"error":"tags[0]: must be a string"#),
        ]
        for (body, expected) in cases {
            let request = Self.echo.request(bytes: Array(body.utf8))
            let response = await table.respond(to: request, from: .user(name: "ann", role: .operate), in: calls)
            #expect(String(decoding: response.body, as: UTF8.self).hasPrefix(expected))
        }
    }
}
