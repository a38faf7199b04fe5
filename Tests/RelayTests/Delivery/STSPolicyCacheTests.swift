import DNS
import EventLoop
import Foundation
import SMTP
import Synchronization
import TestSupport
import Testing

@testable import Platform
@testable import Relay

@Suite("MTA-STS policies", .timeLimited(minutes: 2))
struct STSPolicyCacheTests {
    private static let policy = STSPolicy(mode: .enforce, mxPatterns: ["mx.example.net"], maximumAge: .hours(1))

    private static func lookUp(_ name: String, _ type: DNSRecordType) async throws(DNSError) -> DNSAnswer {
        var answer = DNSAnswer(.found, isDNSSECValidated: false, timeToLive: 60)
        answer.records = [type == .txt ? .text(Array("v=STSv1; id=1;".utf8)) : .address(.v4(0x7f00_0001))]
        return answer
    }

    @Test("whoever needs a policy that is being asked for waits for the one question")
    func together() async throws {
        let directory = try TemporaryDirectory()
        let asked = Mutex(0)
        let thread = WorkThread("policies")
        try await onLoop { loop in
            let policies = STSPolicyCache(loop: loop, threads: [thread], directory: directory.path) { _, _, _ in
                asked.withLock { $0 += 1 }
                return STSPolicyCacheTests.policy
            }
            let both = (0..<2).map { _ in
                loop.spawnLocal {
                    let policy = await policies.policy(
                        of: "example.net", caFile: nil, lookUp: STSPolicyCacheTests.lookUp)
                    #expect(policy == STSPolicyCacheTests.policy)
                }
            }
            for one in both { await one.value }
        }
        #expect(asked.withLock { $0 } == 1)
        thread.stop()
    }

    @Test("a web server that does not answer holds up its own domain only")
    func slow() async throws {
        let directory = try TemporaryDirectory()
        let answered = DispatchSemaphore(value: 0)
        let threads = [WorkThread("policies"), WorkThread("policies")]
        try await onLoop { loop in
            let policies = STSPolicyCache(loop: loop, threads: threads, directory: directory.path) { domain, _, _ in
                if domain == "slow.example" { answered.wait() }
                return STSPolicyCacheTests.policy
            }
            let slow = loop.spawnLocal {
                let policy = await policies.policy(of: "slow.example", caFile: nil, lookUp: STSPolicyCacheTests.lookUp)
                #expect(policy == STSPolicyCacheTests.policy)
            }
            for domain in ["a.example", "b.example"] {
                let policy = await policies.policy(of: domain, caFile: nil, lookUp: STSPolicyCacheTests.lookUp)
                #expect(policy == STSPolicyCacheTests.policy)
            }
            answered.signal()
            await slow.value
        }
        for thread in threads { thread.stop() }
    }
}
