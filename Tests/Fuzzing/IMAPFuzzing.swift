internal import IMAP
internal import SMTP

func fuzzIMAP(_ bytes: [UInt8]) throws(Broken) {
    let responses = readResponses(Reads(bytes))
    try expect(responses == readResponses([Array(bytes.dropFirst())]), "the responses depend on how they are split")
    _ = (responses.uidValidity, responses.nextUID, responses.foundUIDs)
    for folder in responses.folders {
        let line = IMAPCommand.examine(folder).lines[0]
        try expect(line.allSatisfy { (0x20...0x7e).contains($0) }, "the folder \(folder.name) ends its command")
    }
    for content in responses.messages.map(\.content) + [bytes] {
        let header = DeliveredHeader(content)
        _ = (header.subject, header.isResponse, header.mayBeReport, header.isAuthentic(.exchange))
        try expect(header.authenticationResult(of: "dmarc")?.utf8.count ?? 0 <= 16, "a result has no bound")
        let failed = DeliveredHeader(Array("Authentication-Results: mx; dmarc=fail\r\nTo: a@b\r\n".utf8) + content)
        try expect(
            !failed.isAuthentic(.verified(author: "daemon@example.com", server: "mx")),
            "a sender overrode the receiver's result")
    }
}

/// Ends with the error, if there is one.
private func readResponses(_ pieces: some Sequence<[UInt8]>) -> [IMAPResponse] {
    var (reader, responses) = (IMAPResponseReader(), [IMAPResponse]())
    do {
        for piece in pieces {
            try reader.append(piece)
            while let response = try reader.next() { responses.append(response) }
        }
    } catch {
        responses.append(.status(tag: "", .bad, text: error.text))
    }
    return responses
}
