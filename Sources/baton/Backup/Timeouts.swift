internal import EventLoop
internal import Primitives

/// Repeats a request that failed only after a long wait. The history's thread has the lowest priority, so a busy node can take
/// longer than a request may.
func repeatingAfterTimeout<Value>(_ request: () throws -> Value) throws -> Value {
    let (repetitions, longWait) = (9, Duration.seconds(20))
    for _ in 0..<repetitions {
        let began = Clock.instant()
        do { return try request() } catch let failure as CommandFailure where Clock.instant() - began >= longWait {
            Output.error("\(failure.text); trying again")
        }
    }
    return try request()
}
