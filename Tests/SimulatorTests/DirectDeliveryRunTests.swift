import TestSupport
import Testing

@testable import Simulator

@Suite("direct delivery in a cluster", .timeLimited, .fullOnly)
struct DirectDeliveryRunTests {
    @Test("three nodes together keep to a site's connection limit", arguments: [21, 119])
    func siteLimit(seed: UInt64) { #expect(DirectDeliveryRun.run(seed: seed).violation == nil) }

    @Test(
        "an idle node's small share of a rate neither postpones its mail nor moves it to the fallback",
        arguments: [40, 157, 275])
    func idleShare(seed: UInt64) { #expect(DirectDeliveryRun.run(seed: seed).violation == nil) }

    @Test("greylisted mail keeps its address when it is handed over on its way to another MX host")
    func greylistedHandover() { #expect(DirectDeliveryRun.run(seed: 121).violation == nil) }

    @Test(
        "a node gets its share of a rate although its peers never acknowledge the latest grants",
        arguments: [733, 1454])
    func laggingAcknowledgements(seed: UInt64) { #expect(DirectDeliveryRun.run(seed: seed).violation == nil) }
}
