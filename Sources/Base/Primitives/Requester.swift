/// Whoever waits for the current task's result. Long work checks between its steps whether the result is still wanted.
package struct Requester: Sendable {
    @TaskLocal package static var current = Requester { false }

    private let check: @Sendable () -> Bool

    package init(hasLeft: @escaping @Sendable () -> Bool) { check = hasLeft }

    package var hasLeft: Bool { check() }
}
