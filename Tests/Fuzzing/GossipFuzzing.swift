internal import Node

/// A report that can be read survives being written and read again.
func fuzzEgressReport(_ bytes: [UInt8]) throws(Broken) {
    guard let report = EgressReport(bytes) else { return }
    try expect(EgressReport(report.encoded) == report, "\(report) changes when it is written")
}
