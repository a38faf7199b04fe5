import Fuzzing
import Glibc

// The runtime of libFuzzer has the `main` and calls this with each input (llvm.org/docs/LibFuzzer.html). Which target it is
// stands in the environment, as the arguments are libFuzzer's.
private let target: FuzzTarget = {
    let name = getenv("BATON_FUZZ").map { String(cString: $0) } ?? ""
    guard let target = FuzzTarget(rawValue: name) else { fatalError("BATON_FUZZ names no target: '\(name)'") }
    return target
}()

/// Aborts, so that libFuzzer saves the input, after 10 s of CPU time and 20 s more for each MiB. Instrumented code is slow, but
/// work that is quadratic in a large input takes far longer.
private func limitCPUTime(forBytes count: Int) {
    signal(SIGPROF) { _ in
        let text: StaticString = "the input takes too much CPU time\n"
        write(STDERR_FILENO, text.utf8Start, text.utf8CodeUnitCount)
        abort()
    }
    var timer = itimerval(it_interval: timeval(), it_value: timeval(tv_sec: 10 + (20 * count) >> 20, tv_usec: 0))
    precondition(setitimer(__itimer_which_t(ITIMER_PROF.rawValue), &timer, nil) == 0, "cannot set the CPU timer")
}

/// Runs the target on one input, and ends the process if that breaks a promise.
@_cdecl("LLVMFuzzerTestOneInput")
public func runOneInput(_ start: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    limitCPUTime(forBytes: count)
    do throws(Broken) {
        try target.run(Array(UnsafeBufferPointer(start: start, count: count)))
    } catch {
        fatalError("\(target): \(error)")
    }
    return 0
}
