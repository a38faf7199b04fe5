internal import Primitives

/// AWS Signature Version 4 of a request, as Amazon's SDKs make it for SES.
package struct RequestSignature: Hashable, Sendable {
    /// How far the client's clock may differ from this node's.
    private static let maximumClockSkew = Duration.minutes(15)

    package let keyID: String
    /// The credential scope, such as `20261221/eu-west-1/ses/aws4_request`.
    private let scope: String
    private let signedHeaders: [String]
    package let signature: String

    /// - Parameter text: What follows `AWS4-HMAC-SHA256`.
    init(_ text: String) throws(RequestError) {
        var parts: [String: String] = [:]
        for part in text.split(separator: ",") {
            let pair = part.split(separator: "=", maxSplits: 1)
            if pair.count == 2 {
                parts[String(pair[0]).trimmingBlanks] = String(pair[1]).trimmingBlanks
            }
        }
        let credential = (parts["Credential"] ?? "").split(separator: "/").map(String.init)
        guard credential.count >= 5, credential.last == "aws4_request", let headers = parts["SignedHeaders"],
            let signature = parts["Signature"], signature.utf8.count == 64
        else {
            throw RequestError(.wrongSignature, "Authorization", "expected Credential, SignedHeaders and Signature")
        }
        keyID = credential.dropLast(4).joined(separator: "/")
        scope = credential.suffix(4).joined(separator: "/")
        signedHeaders = headers.split(separator: ";").map(String.init)
        guard signedHeaders.count <= 100, Set(signedHeaders).count == signedHeaders.count else {
            throw RequestError(.wrongSignature, "Authorization", "expected at most 100 different SignedHeaders")
        }
        self.signature = signature
    }

    /// Throws unless the request was signed with this secret within the clock tolerance, and arrived unmodified.
    package func check(_ request: MailAPIRequest, secret: String) throws(RequestError) {
        guard signedHeaders.contains("host"), let date = request.header("X-Amz-Date") else {
            throw RequestError(.wrongSignature, "Authorization", "host and x-amz-date must be signed")
        }
        if request.header("X-Amz-Security-Token") != nil {
            throw RequestError(
                .wrongKey, "X-Amz-Security-Token",
                "temporary AWS role credentials cannot be verified; create a key with: baton key add NAME --ses")
        }
        try checkTime(date, now: request.receivedAt)
        var hash = SHA256()
        if request.compressedBodyHash == nil {
            let text = BodyText(body: request.body, range: request.body.fullRange, encoding: .plain)
            EncodedContent(text: text).forEachPiece { hash.update($0) }
        }
        let body = hexadecimal(request.compressedBodyHash ?? hash.finish())
        if let claimed = request.header("X-Amz-Content-SHA256"), claimed != body {
            throw RequestError(.wrongSignature, "X-Amz-Content-SHA256", "does not match the hash of the request body")
        }
        var key = Array("AWS4\(secret)".utf8)
        for step in scope.split(separator: "/") { key = hmacSHA256(key: key, Array(step.utf8)) }
        func matches(path: [String]) -> Bool {
            let canonical = canonicalRequest(request, path: path, body: body)
            let text = "AWS4-HMAC-SHA256\n\(date)\n\(scope)\n\(hexadecimal(SHA256.hash(Array(canonical.utf8))))"
            return constantTimeEqual(
                Array(hexadecimal(hmacSHA256(key: key, Array(text.utf8))).utf8), Array(signature.utf8))
        }
        // SigV4 percent-encodes the already encoded path again. Some clients leave `@` unencoded, so try a single encoding too.
        let path = request.path.split(bytes: "/", omittingEmptySubsequences: false).map(\.percentEncoded)
        guard matches(path: path.map(\.percentEncoded)) || matches(path: path) else {
            throw RequestError(
                .wrongSignature,
                "the signature does not match: the secret key is wrong, or the request was modified in transit"
            )
        }
    }

    private func checkTime(_ date: String, now: WallTime) throws(RequestError) {
        let digits = Array(date.utf8)
        let text = digits.count == 16 ? date : ""
        func part(_ range: Range<Int>) -> String { String(decoding: digits[range], as: UTF8.self) }
        guard !text.isEmpty,
            let time = WallTime(
                rfc3339:
                    "\(part(0..<4))-\(part(4..<6))-\(part(6..<8))T\(part(9..<11)):\(part(11..<13)):\(part(13..<15))Z"),
            scope.hasPrefix(part(0..<8))
        else { throw RequestError(.wrongSignature, "X-Amz-Date", "expected a time such as 20261221T135221Z") }
        guard now - time <= RequestSignature.maximumClockSkew, time - now <= RequestSignature.maximumClockSkew else {
            throw RequestError(.wrongSignature, "X-Amz-Date", "Signature expired: \(date) is more than 15 minutes off")
        }
    }

    private func canonicalRequest(_ request: MailAPIRequest, path: [String], body: String) -> String {
        let pairs: [(String, String)] = request.query.map { ($0.name.percentEncoded, $0.value.percentEncoded) }
        let query = pairs.sorted { $0 < $1 }.map { "\($0.0)=\($0.1)" }.joined(separator: "&")
        let headers = signedHeaders.map { name in
            let values = request.headers.filter { $0.name.lowercased() == name }.map { header in
                header.value.split(bytes: " ").joined(separator: " ")
            }
            return "\(name):\(values.joined(separator: ","))"
        }
        return
            ([request.method, path.joined(separator: "/"), query] + headers + [
                "", signedHeaders.joined(separator: ";"), body,
            ])
            .joined(separator: "\n")
    }
}
