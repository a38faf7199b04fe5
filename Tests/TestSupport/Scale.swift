import Foundation
package import Testing

private let isFullRun = ["BATON_FULL_TESTS", "BATON_SLOW_TESTS"].contains {
    ProcessInfo.processInfo.environment[$0] == "1"
}

/// The seeds or the size for this run. `few` must still reach the behaviour, and be quick in an unoptimised build.
///
/// `ops/test --all` and `ops/unit` use `full`. `ops/test --full` runs only the files again that use `fullOnly` or `needs`.
package func scaled<Value>(_ few: Value, full: Value) -> Value {
    isFullRun ? full : few
}

extension Trait where Self == ConditionTrait {
    /// For a test that is slow in an unoptimised build and cannot be made smaller.
    package static var fullOnly: Self { fullOnly(unless: false) }

    package static func fullOnly(unless isRequested: Bool) -> Self {
        .enabled(if: isFullRun || isRequested, "runs in ops/test --full or --all")
    }
}
