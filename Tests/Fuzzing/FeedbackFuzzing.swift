internal import FeedbackRecording

/// A request or response that can be read survives being written and read again.
func fuzzPeerFeedback(_ bytes: [UInt8]) throws(Broken) {
    try expectStable(bytes, "a request") { try? PeerFeedback.Request(decoding: $0).encoded }
    for verb in PeerFeedback.Verb.allCases {
        try expectStable(bytes, "a response to \(verb)") { try? PeerFeedback.Response(decoding: $0, to: verb).encoded }
    }
}

func expectStable(_ bytes: [UInt8], _ name: String, rewrite: ([UInt8]) -> [UInt8]?) throws(Broken) {
    guard let written = rewrite(bytes) else { return }
    try expect(rewrite(written) == written, "\(name) changes when it is written")
}
