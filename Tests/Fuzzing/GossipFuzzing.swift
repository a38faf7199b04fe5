internal import Node

/// A report that can be read survives being written and read again.
func fuzzEgressReport(_ bytes: [UInt8]) throws(Broken) {
    guard let report = EgressReport(bytes) else { return }
    try expect(EgressReport(report.encoded) == report, "\(report) changes when it is written")
}

/// Gossip is counted only once, and a sketch ignores a trace field.
func fuzzSenders(_ bytes: [UInt8]) throws(Broken) {
    var gossip = SenderGossip()
    if !gossip.read(bytes, from: "a").isEmpty {
        try expect(gossip.read(bytes, from: "a").isEmpty, "a record is counted twice")
    }
    let keys = [bytes, Array("Received: by a\r\n".utf8) + bytes].map { message in
        var sketch = ContentSketch(header: message)
        sketch.add(message)
        return sketch.contentHash
    }
    try expect(keys[0] == keys[1], "a trace field changes the sketch")
}
