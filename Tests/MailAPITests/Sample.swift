import Foundation
import MailAPI
import Primitives

/// A request as a provider's SDK sent it: `Samples/API-form.SDK.http`.
struct Sample {
    /// When those of Amazon's SDK were signed.
    static let signedAt = WallTime(rfc3339: "2026-12-21T13:54:00Z") ?? WallTime(milliseconds: 0)
    /// As all of them have it.
    static let secret = "dummy-key"

    static var names: [String] {
        guard let folder = try? FileManager.default.contentsOfDirectory(atPath: path) else {
            preconditionFailure("\(path) can't be read")
        }
        return folder.filter { $0.hasSuffix(".http") }.sorted()
    }

    private static let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent().path + "/Samples"

    var request: MailAPIRequest

    init(_ name: String) throws {
        let bytes = [UInt8](try Data(contentsOf: URL(fileURLWithPath: "\(Sample.path)/\(name)")))
        let end = bytes.indices.first { bytes[$0...].starts(with: [13, 10, 13, 10]) } ?? bytes.count
        let lines = String(decoding: bytes[..<end], as: UTF8.self).components(separatedBy: "\r\n")
        let first = lines[0].split(separator: " ").map(String.init)
        let headers = lines.dropFirst().map { line in
            let colon = line.firstIndex(of: ":") ?? line.endIndex
            return (
                name: String(line[..<colon]),
                value: String(line[colon...].dropFirst()).trimmingCharacters(in: .whitespaces)
            )
        }
        request = MailAPIRequest(
            method: first[0], path: first[1], headers: headers, body: RequestBody(Array(bytes[(end + 4)...])),
            receivedAt: Sample.signedAt)
    }
}

extension MailAPIRequest {
    init(
        _ path: String, _ body: String, type: String = "application/json", headers: [(name: String, value: String)] = []
    ) {
        self.init(
            method: "POST", path: path, headers: headers + [(name: "Content-Type", value: type)],
            body: RequestBody(Array(body.utf8)), receivedAt: Sample.signedAt)
    }

    /// The first message that it asks for.
    func mail(tracking: TrackingDefaults? = nil) throws -> MailRequest {
        var call = try MailAPIs.api(for: self).api.read(self)
        try call.planTracking(tracking)
        return try call.messages[0].get()
    }
}

extension MailRequest {
    /// The whole message.
    func message() throws -> String {
        let writer = try MessageWriter(self, boundary: "=_test")
        var bytes: [UInt8] = []
        while let piece = writer.next() { bytes += piece }
        return String(decoding: bytes, as: UTF8.self)
    }
}
