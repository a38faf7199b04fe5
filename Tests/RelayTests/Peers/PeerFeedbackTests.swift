import Feedback
import FoundationEssentials
import Node
import Primitives
import TestSupport
import Testing

@testable import Relay

@Suite("Binary feedback messages between nodes", .timeLimited)
struct PeerFeedbackTests {
    private static let requestJSON = """
        {"verb": "settle", "upstream": "ses", "source": "report", "header": "To: é", "quote": "", "searches": true, "events": [
         {"kind": "bounced", "recipient": "a", "remoteID": "b", "messageID": "c", "sentID": "d", "tagMessage": "e",
          "tagRecipient": 1, "eventID": "f", "at": -2, "code": 550, "enhanced": "5.1.1", "text": "g", "remoteHost": "h",
          "isOnlyRecorded": true, "finalRecipient": "i", "cause": "j", "index": 3, "sentAt": 4, "journal": "k"},
         {"kind": "delivered", "recipient": "", "remoteID": "", "messageID": "", "eventID": "", "text": "", "remoteHost": "",
          "isOnlyRecorded": false}]}
        """

    private func json(_ value: some Encodable) throws -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return try encoder.encode(value)
    }

    private func sampleRequest() throws -> PeerFeedback.Request {
        try JSONDecoder().decode(PeerFeedback.Request.self, from: Data(Self.requestJSON.utf8))
    }

    @Test("a request carries what its JSON form does")
    func request() throws {
        let request = try sampleRequest()
        #expect(try json(PeerFeedback.Request(decoding: request.encoded)) == json(request))
    }

    @Test("a response carries what its JSON form does, and an empty one is refused")
    func responses() throws {
        var taken = RecordingResult()
        (taken.new, taken.known, taken.unmatched, taken.tryAgain) = (1, 2, 3, "later")
        let responses: [PeerFeedback.Verb: PeerFeedback.Response] = [
            .match: .init(matches: [.init(knowledge: .copy, isRecorded: true, isInFlight: false)]),
            .record: .init(taken: taken),
            .settle: .init(verdicts: [.notKept, .finished, .stands, .resent, .askOwner("b"), .tryAgain]),
        ]
        for (verb, response) in responses {
            #expect(try json(PeerFeedback.Response(decoding: response.encoded, to: verb)) == json(response))
            #expect(throws: MalformedBytes.self) { try PeerFeedback.Response(decoding: [], to: verb) }
        }
    }

    @Test("a damaged request is refused, or read as one that can be sent again")
    func damaged() throws {
        let bytes = try sampleRequest().encoded
        for index in bytes.indices {
            for variant in [Array(bytes[..<index]), Array(bytes[..<index]) + [0xff] + bytes[(index + 1)...]] {
                guard let request = try? PeerFeedback.Request(decoding: variant) else { continue }
                #expect(try PeerFeedback.Request(decoding: request.encoded).encoded == request.encoded)
            }
        }
    }
}
