import Primitives
import TestSupport
import Testing

@testable import Node

@Suite("A slab", .timeLimited)
struct SlabTests {
    @Test("a slab's key names its element until it is removed, and never a later one")
    func slab() {
        var random = SeededRandom(seed: 2)
        var slab = Slab<Int>()
        var present: [SlabKey: Int] = [:]
        var gone: [SlabKey] = []
        for step in 0..<1000 {
            if random.chance(0.5) {
                let key = slab.insert(step)
                #expect(present[key] == nil && !gone.contains(key))
                present[key] = step
            } else if let key = present.keys.min(by: { $0.slot < $1.slot }) {
                slab.remove(key)
                slab.remove(key)
                present[key] = nil
                gone.append(key)
            }
            #expect(slab.count == present.count)
        }
        for (key, value) in present {
            #expect(slab.contains(key) && slab[key] == value)
            slab[key] += 1
            #expect(slab[key] == value + 1)
        }
        #expect(gone.allSatisfy { !slab.contains($0) })
        var seen = 0
        slab.forEach { key, value in
            seen += 1
            #expect(present[key] == value - 1)
        }
        #expect(seen == present.count)
    }

    @Test("memory is freed while some elements stay, and old keys name nothing when it is used again")
    func pages() {
        var slab = Slab<[Int]>()
        let keys = (0..<10_000).map { slab.insert([$0]) }
        for key in keys where key != keys[5000] { slab.remove(key) }
        #expect(slab.allocatedSlotCount <= 512)
        let copy = slab
        let later = (0..<10_000).map { slab.insert([-$0]) }
        #expect(keys.filter { slab.contains($0) } == [keys[5000]])
        #expect(later.enumerated().allSatisfy { slab[$1] == [-$0] })
        #expect(slab[keys[5000]] == [5000] && copy[keys[5000]] == [5000] && copy.count == 1)
    }
}
