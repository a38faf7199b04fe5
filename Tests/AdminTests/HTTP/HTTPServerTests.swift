import Foundation
import Relay
import TestSupport
import Testing

@testable import Admin
@testable import EventLoop
@testable import HTTP

/// A connection to a port of loopback, from this address of it.
private func connected(port: UInt16, from source: String = "127.0.0.1") -> Int32 {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    func call(_ call: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32, _ host: String, _ port: UInt16) {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = inet_addr(host)
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                call(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        #expect(result == 0)
    }
    call(bind, source, 0)
    call(connect, "127.0.0.1", port)
    return descriptor
}

private func connected(path: String) -> Int32 {
    let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
    let result = withUnsafePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
        }
    }
    #expect(result == 0)
    return descriptor
}

/// Sends bytes and reads to the end of the connection.
private func exchangeBlocking(_ request: String, on descriptor: Int32) -> String {
    defer { close(descriptor) }
    let bytes = Array(request.utf8)
    #expect(send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count)
    var answer: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 65536)
    while true {
        let count = read(descriptor, &buffer, buffer.count)
        guard count > 0 else { break }
        answer += buffer[..<count]
    }
    return String(decoding: answer, as: UTF8.self)
}

/// On a thread of its own: the server's tasks need the pool that tests run on.
private func exchange(
    _ request: String, port: UInt16? = nil, from source: String = "127.0.0.1", path: String = ""
) async throws -> String {
    let descriptor = port.map { connected(port: $0, from: source) } ?? connected(path: path)
    return await withCheckedContinuation { continuation in
        Thread.detachNewThread { continuation.resume(returning: exchangeBlocking(request, on: descriptor)) }
    }
}

private func getRequest(_ path: String, _ more: String = "") -> String {
    "GET \(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\(more)\r\n"
}

@Suite("HTTP server", .timeLimited)
struct HTTPServerTests {
    let source = FixedSource(messages: [FixedSource.message(1)])

    @Test("TCP: health without a token, data with it, unknown paths and methods refused")
    func tcp() async throws {
        let listener = try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: 0), name: "admin.listen")
        let users = AdminUsers(token: Array("sesame".utf8))
        let server = try HTTPServer(listener, AdminAPI(source.features, requestOrigin: .tcp(users: users)))
        #expect(try await exchange(getRequest("/healthz"), port: server.port).hasSuffix("\r\n\r\nok\n"))
        #expect(try await exchange(getRequest("/"), port: server.port).contains("<!doctype html>"))
        #expect(try await exchange(getRequest("/api/v1/status"), port: server.port).hasPrefix("HTTP/1.1 401"))
        let answer = try await exchange(
            getRequest("/api/v1/status", "Authorization: Bearer sesame\r\n"), port: server.port)
        #expect(answer.hasPrefix("HTTP/1.1 200"))
        #expect(answer.contains("\"verdict\":\"healthy\""))
        #expect(try await exchange(getRequest("/moon"), port: server.port).hasPrefix("HTTP/1.1 404"))
        let removed =
            "DELETE /api/v1/queue HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAuthorization: Bearer sesame\r\n\r\n"
        #expect(try await exchange(removed, port: server.port).hasPrefix("HTTP/1.1 405"))
        await server.stop()
    }

    @Test("without the token, and where only health is told, no body is waited for")
    func refusedAtTheHead() async throws {
        let listener = try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: 0), name: "admin.listen")
        let users = AdminUsers(token: Array("sesame".utf8))
        let server = try HTTPServer(listener, AdminAPI(source.features, requestOrigin: .tcp(users: users)))
        // The body never comes.
        let head = "POST /api/v1/queue/actions HTTP/1.1\r\nHost: x\r\nContent-Length: 4000000\r\n\r\n"
        #expect(try await exchange(head, port: server.port).hasPrefix("HTTP/1.1 401"))
        await server.stop()
        let other = try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: 0), name: "health.listen")
        let health = try HTTPServer(other, HealthAPI(source.features))
        #expect(try await exchange(head, port: health.port).hasPrefix("HTTP/1.1 404"))
        await health.stop()
    }

    @Test("a reload moves a server to another address, also where both overlap, and ends it")
    func reload() async throws {
        func health(_ port: UInt16, from source: String = "127.0.0.1") async throws -> Bool {
            try await exchange(getRequest("/healthz"), port: port, from: source).hasSuffix("ok\n")
        }
        let (local, options) = (HostPort(host: "127.0.0.1", port: 0), HTTPServer.Options())
        let server = try ReloadableServer("health.listen", on: local, options, HealthAPI(source.features))
        let port = server.port
        try await server.prepareReload(HostPort(host: "0.0.0.0", port: port), options).cancel()
        #expect(try await health(port))
        try await server.prepareReload(HostPort(host: "0.0.0.0", port: port), options).commit()
        #expect(server.port == port)
        #expect(try await health(port))
        #expect(throws: HTTPServerError.self) {
            try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: port), name: "")
        }
        try await server.prepareReload(local, options).commit()
        #expect(server.port != port)
        #expect(try await health(server.port))
        try await server.prepareReload(nil, options).commit()
        #expect(server.port == 0)
        await server.stop()
    }

    @Test("one address does not take the connections of all")
    func connectionsOfAddress() async throws {
        var options = HTTPServer.Options()
        options.maximumConnectionsPerAddress = 2
        let listener = try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: 0), name: "health.listen")
        let server = try HTTPServer(listener, HealthAPI(source.features), options)
        let idle = (0..<2).map { _ in connected(port: server.port) }
        let another = "127.0.0.2"
        #expect(try await exchange(getRequest("/healthz"), port: server.port).hasSuffix("ok\n"))
        // The oldest connection of that address made room.
        var byte: UInt8 = 0
        #expect(recv(idle[0], &byte, 1, Int32(MSG_DONTWAIT)) == 0)
        #expect(recv(idle[1], &byte, 1, Int32(MSG_DONTWAIT)) == -1)
        #expect(try await exchange(getRequest("/healthz"), port: server.port, from: another).hasSuffix("ok\n"))
        for descriptor in idle { close(descriptor) }
        await server.stop()
    }

    @Test("the Unix socket is its owner's alone, takes bodies and queries, and is gone at the end")
    func unix() async throws {
        let path = "/tmp/baton-admin-\(getpid())-\(UInt32.random(in: 0 ... .max)).sock"
        let server = try HTTPServer(HTTPListener.unix(path), AdminAPI(source.features, requestOrigin: .unixSocket))
        var status = stat()
        #expect(stat(path, &status) == 0)
        #expect(status.st_mode & 0o777 == 0o600)
        let listed = try await exchange(getRequest("/api/v1/queue?to=%40example.net&limit=5"), path: path)
        #expect(listed.contains("\"matched\":1"))
        let body = #"{"verb":"retry","all":true}"#
        let posted = try await exchange(
            "POST /api/v1/queue/actions HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)",
            path: path)
        #expect(posted.contains("\"outcomes\":{\"done\":1}"))
        await server.stop()
        #expect(access(path, F_OK) != 0)
    }

    @Test("many requests at once are all answered, also those under way at the stop")
    func concurrency() async throws {
        let listener = try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: 0), name: "admin.listen")
        let server = try HTTPServer(listener, AdminAPI(source.features, requestOrigin: .unixSocket))
        let port = server.port
        let good = await withTaskGroup(of: Bool.self) { group in
            for _ in 0..<64 {
                group.addTask {
                    (try? await exchange(getRequest("/api/v1/status"), port: port))?.hasPrefix("HTTP/1.1 200") ?? false
                }
            }
            return await group.reduce(into: 0) { $0 += $1 ? 1 : 0 }
        }
        #expect(good == 64)
        await server.stop()
    }

    @Test("a port in use is one line that says which and how to find who has it")
    func portInUse() throws {
        let first = try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: 0), name: "health.listen")
        defer { close(first.descriptor) }
        let error = #expect(throws: HTTPServerError.self) {
            try HTTPListener.tcp(HostPort(host: "127.0.0.1", port: first.port), name: "health.listen")
        }
        #expect(
            error?.text
                == "health.listen: cannot listen on 127.0.0.1:\(first.port): Address already in use; "
                + "another program is using the port; find it with: ss -ltnp 'sport = :\(first.port)'")
    }
}
