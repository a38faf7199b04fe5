import Feedback
import Node
import Primitives
import TestSupport
import Testing

@testable import FeedbackRecording

@Suite("Feedback messages between nodes", .timeLimited)
struct PeerFeedbackTests {
    private var sampleRequest: PeerFeedback.Request {
        var full = WireEvent(ReportedEvent(.bounced, recipient: "a"))
        (full.remoteID, full.messageID, full.sentID, full.tagMessage, full.tagRecipient) = ("b", "c", "d", "e", 1)
        (full.eventID, full.at, full.code, full.enhanced, full.text, full.remoteHost) = (
            "f", -2, 550, "5.1.1", "g", "h"
        )
        (full.isOnlyRecorded, full.finalRecipient, full.cause) = (true, "i", "j")
        (full.index, full.sentAt, full.journal) = (3, 4, "k")
        return PeerFeedback.Request(
            verb: .settle, upstream: "ses", source: "report",
            events: [full, WireEvent(ReportedEvent(.delivered, recipient: ""))],
            header: "To: é", quote: "", searches: true)
    }

    @Test("a request keeps all its fields")
    func request() throws {
        #expect(try PeerFeedback.Request(decoding: sampleRequest.encoded) == sampleRequest)
    }

    @Test("a response keeps all its fields, and an empty one is refused")
    func responses() throws {
        var taken = RecordingResult()
        (taken.new, taken.known, taken.unmatched, taken.tryAgain) = (1, 2, 3, "later")
        let responses: [PeerFeedback.Verb: PeerFeedback.Response] = [
            .match: .init(matches: [.init(knowledge: .copy, isRecorded: true, isInFlight: false)]),
            .record: .init(taken: taken),
            .settle: .init(verdicts: [.notKept, .finished, .stands, .resent, .askOwner("b"), .tryAgain]),
        ]
        for (verb, response) in responses {
            #expect(try PeerFeedback.Response(decoding: response.encoded, to: verb) == response)
            #expect(throws: MalformedBytes.self) { try PeerFeedback.Response(decoding: [], to: verb) }
        }
    }

    @Test("a damaged request is refused, or read as one that can be sent again")
    func damaged() throws {
        let bytes = sampleRequest.encoded
        for index in bytes.indices {
            for variant in [Array(bytes[..<index]), Array(bytes[..<index]) + [0xff] + bytes[(index + 1)...]] {
                guard let request = try? PeerFeedback.Request(decoding: variant) else { continue }
                #expect(try PeerFeedback.Request(decoding: request.encoded).encoded == request.encoded)
            }
        }
    }
}
