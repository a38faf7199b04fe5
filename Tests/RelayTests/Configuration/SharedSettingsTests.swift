import Primitives
import TestSupport
import Testing

@testable import Configuration

@Suite("Local and shared settings", .timeLimited)
struct SharedSettingsTests {
    private func merge(_ own: String, _ new: String) throws -> String {
        let merged = try ConfigurationText(Array(own.utf8)).adoptingSharedSettings(of: .init(Array(new.utf8)))
        return String(decoding: merged.bytes, as: UTF8.self)
    }

    @Test("a node keeps its identity and comments, and variables stay unexpanded")
    func comments() throws {
        let own = "// b\n{\n  node: {name: '${N}'}, // mine\n  // why\n  log: {level: 'info'},\n  routing: {},\n}"
        let new = "// a\n{\n  node: {name: 'a'}, // theirs\n  log: {level: '${L}'} // new\n}"
        #expect(
            try merge(own, new)
                == "// b\n{\n  node: {name: '${N}'}, // mine\n  // why\n  log: {level: '${L}'} // new\n}")
    }

    @Test("addresses stay with their upstream, listener or service")
    func addresses() throws {
        #expect(
            try merge("{upstreams:[{name:'x',helo:'b'}]}", "{upstreams:[{name:'y'},{name:'x',helo:'a',weight:2}]}")
                == "{upstreams:[{name:'y'},{name:'x',helo:'b',weight:2}]}")
        #expect(
            try merge(
                "{smtp:{listeners:[{address:'10.0.0.2:25'}]}}",
                "{smtp:{listeners:[{address:'10.0.0.1:587'},{address:'10.0.0.1:25',tls:'off'}]}}")
                == #"{smtp:{listeners:[{ address: "10.0.0.2:587",},{address:'10.0.0.2:25',tls:'off'}]}}"#)
        #expect(
            try merge("{}", "{tracking:{listen:'10.0.0.1:1',url:'u'},api:{listen:'0.0.0.0:2'}}")
                == "{api:{listen:'0.0.0.0:2'}}")
    }

    @Test("a node's whole file switches off a service on all addresses, and a file of shared settings does not")
    func removedService() throws {
        let own = "{node:{name:'b'},api:{listen:'0.0.0.0:2',certificateFile:'c'},health:{listen:'10.0.0.2:3'}}"
        #expect(try merge(own, "{node:{name:'a'}}") == "{node:{name:'b'},health:{listen:'10.0.0.2:3'}}")
        #expect(try merge(own, "{}") == own)
    }

    @Test("only files in the configuration's directory are copied")
    func files() throws {
        let text = "{aFile:'a',bFile:'/etc/baton/b',cFile:'/etc/c',dFile:'../d',eFile:'${E}',add:{'X-File':'f'}}"
        #expect(
            try ConfigurationText(Array(text.utf8)).referencedFiles.compactMap { $0.relativePath(in: "/etc/baton") }
                == ["a", "b"])
    }

    @Test("in any layout, merging gives the new shared settings and can be repeated", arguments: 0..<4 as Range<UInt64>)
    func layouts(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        func pick(_ choices: String...) -> String { choices[Int.random(in: choices.indices, using: &random)] }
        func gap() -> String { pick("", " ", "\n", "\r\n", " // a, }\n", "/* [,\n */", "//\r") }
        func value(_ depth: Int) -> String {
            let kind = depth == 0 ? "{" : depth > 2 ? "" : pick("{", "[", "")
            if kind.isEmpty { return pick("1", "'//'", "true") }
            let keys = ["a", "'b'", "c"].shuffled(using: &random).dropFirst(Int.random(in: 0...3, using: &random))
            let entries = keys.map { gap() + (kind == "{" ? $0 + gap() + ":" : "") + value(depth + 1) + gap() }
            let end = (keys.isEmpty ? "" : pick("", ",")) + gap() + (kind == "{" ? "}" : "]")
            return kind + entries.joined(separator: ",") + end
        }
        for _ in 0..<200 {
            let (own, new) = (gap() + value(0) + gap(), value(0))
            let merged = try merge(own, new)
            #expect(try merge(own, own) == own)
            #expect(try merge(merged, new) == merged)
            #expect(try ConfigurationText(Array(merged.utf8)).difference(to: .init(Array(new.utf8))) == [])
        }
    }
}
