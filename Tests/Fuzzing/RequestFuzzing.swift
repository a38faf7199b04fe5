internal import MailAPI
internal import Primitives
internal import SMTP

/// The first byte selects the provider's API.
func fuzzJSON(_ bytes: [UInt8]) throws(Broken) {
    let paths =
        ["/api/v1/messages", "/api/v1/messages/batch", "/v3/mail/send", "/emails", "/emails/batch", "/email"]
        + ["/email/batch", "/v2/email/outbound-emails", "/v2/email/outbound-bulk-emails"]
    try fuzzRequest(paths[Int(bytes.first ?? 0) % paths.count], "application/json", Array(bytes.dropFirst()))
}

/// The first byte selects the provider's API and one of the two form encodings.
func fuzzForm(_ bytes: [UInt8]) throws(Broken) {
    let kind = bytes.first ?? 0
    let path = ["/v3/example.com/messages", "/v3/example.com/messages.mime", "/"][Int(kind >> 1) % 3]
    let type = kind & 1 == 0 ? "multipart/form-data; boundary=b" : "application/x-www-form-urlencoded"
    try fuzzRequest(path, type, Array(bytes.dropFirst()))
}

/// The lines are the Authorization and X-Amz-Date headers. No input may verify without the secret.
func fuzzSignature(_ bytes: [UInt8]) throws(Broken) {
    let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n", omittingEmptySubsequences: false)
    let request = MailAPIRequest(
        method: "POST", path: "/",
        headers: [
            (name: "Authorization", value: lines.first.map(String.init) ?? ""), (name: "Host", value: "x"),
            (name: "X-Amz-Date", value: lines.dropFirst().first.map(String.init) ?? ""),
        ], receivedAt: WallTime(milliseconds: 1_797_860_000_000))
    guard case .signature(let signature)? = try? Credentials(request) else { return }
    let isTaken = (try? signature.check(request, secret: "nobody knows it")) != nil
    try expect(!isTaken, "a signature without the secret is taken")
}

/// An accepted request must compose into a message that a server accepts and that has no Bcc field.
private func fuzzRequest(_ path: String, _ type: String, _ body: [UInt8]) throws(Broken) {
    let headers = [(name: "Content-Type", value: type), (name: "Authorization", value: "AWS4-HMAC-SHA256 x")]
    let request = MailAPIRequest(
        method: "POST", path: path, headers: headers, body: RequestBody(body),
        receivedAt: WallTime(milliseconds: 1_797_860_000_000))
    let api = MailAPIs.api(for: request).api
    let call: MailCall
    do throws(RequestError) { call = try api.read(request) } catch {
        return try expect(api.answer(error, now: request.receivedAt).status >= 400, "\(error) is told as a success")
    }
    for mail in call.messages.compactMap({ try? $0.get() }) {
        try expect(mail.digest().count == 32 && !mail.recipients.isEmpty, "a message for nobody is taken")
        guard let writer = try? MessageWriter(mail, boundary: "=_b") else {
            return try expect(false, "a checked message cannot be composed")
        }
        // The pipeline repairs what the application composed.
        if mail.hasRawContent { continue }
        var collector = ContentCollector(maximumSize: 10 << 20)
        var content: [UInt8] = []
        while let piece = writer.next() { piece.withUnsafeBytes { collector.feed(chunk: $0, into: &content) } }
        collector.finish(into: &content)
        let refusal = collector.refusal
        try expect(refusal == nil, "its own message is refused: \(refusal?.description ?? "")")
        try expect(
            HeaderSection.fieldRanges(of: Array("bcc".utf8), inStuffed: content).isEmpty, "blind copies are seen")
    }
}
