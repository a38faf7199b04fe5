import Node
import Primitives
import Routing
import TestSupport
import Testing

@testable import SMTP

@Suite("Mail with many recipients under a daily quota", .timeLimited)
struct DailyQuotaTests {
    @Test(
        "it leaves at once while the quota lasts, and no longer",
        arguments: [(10, 200), (25, 2000), (50, 120), (3, 10)])
    func leaves(size: Int, quota: Int) throws {
        let probe = NodeProbe("up") { $0.upstreams[0].rates = [Rate(Double(quota), .recipients, per: .days(1))] }
            .started()
        let recipients = (0..<size).map { Address(parsed: Array("r\($0)@b.example".utf8)) }
        for number in 1...quota / size + 1 {
            probe.submit { $0.envelope.recipients = recipients }
            #expect(try probe.deliverAll(for: .seconds(5))["up"] == (number * size <= quota ? 1 : nil))
        }
    }
}
