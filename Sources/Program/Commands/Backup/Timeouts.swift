internal import EventLoop
internal import Primitives

/// Retries a request that fails after a long wait. The history's thread has the lowest priority, so a busy node can
/// exceed the request timeout.
func repeatingAfterTimeout<Value>(_ request: () throws -> Value) throws -> Value {
    let (repetitions, longWait) = (9, Duration.seconds(20))
    for _ in 0..<repetitions {
        let began = Clock.instant()
        do { return try request() } catch let failure as CommandFailure where Clock.instant() - began >= longWait {
            Output.writeError("\(failure.text); trying again")
        }
    }
    return try request()
}
