#if DEBUG || MUTANTS
    internal import Glibc
    internal import Primitives

    private let injectsTraps = getenv("BATON_INJECT_TRAPS") != nil
#endif

/// In test builds with `BATON_INJECT_TRAPS` set, traps if one of the texts contains `trap-at-POINT`. Other builds do nothing.
package func injectTrap(at point: StaticString, ifNamedIn texts: @autoclosure () -> [[UInt8]]) {
    #if DEBUG || MUTANTS
        guard injectsTraps else { return }
        for text in texts().map({ String(decoding: $0, as: UTF8.self) }) {
            precondition(!text.contains(bytes: "trap-at-\(point)"), "an injected trap")
            if text.contains(bytes: "overflow-at-\(point)") { _ = overflowStack(text) }
        }
    #endif
}

#if DEBUG || MUTANTS
    @inline(never)
    private func overflowStack(_ text: String) -> Int { text.isEmpty ? 0 : overflowStack(text).hashValue }
#endif
