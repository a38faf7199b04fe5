internal import Authentication
internal import Primitives

/// A token must fit into an XOAUTH2 response, and an error into a log line without the client's secret.
func fuzzTokenResponse(_ bytes: [UInt8]) throws(Broken) {
    let request = TokenRequest(clientID: "app", clientSecret: "hunter2", refreshToken: "1//r", scope: nil)
    for status in [200, 400] {
        let result = Result { () throws(TokenRequest.Failure) in try request.parseGrant(status: status, body: bytes) }
        switch result {
        case .success(let grant):
            try expect(
                status == 200 && !grant.accessToken.revealed.utf8.contains { $0 < 0x20 },
                "an unusable token is accepted")
            try expect(grant.lifetime >= .seconds(1), "the token would be renewed without a pause")
        case .failure(let failure):
            try expect(
                !failure.text.unicodeScalars.contains(where: \.isTerminalControl), "an error has a control character")
            try expect(!failure.text.contains(bytes: "hunter2"), "an error has the secret")
        }
    }
}
