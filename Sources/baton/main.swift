internal import CJemalloc
internal import EventLoop
internal import Glibc
internal import Platform
internal import Relay

// Before any thread begins, or a thread without the mask would take the signal (only `serve` reads signals).
if CommandLine.arguments.dropFirst().first == "serve" {
    Signals.block()
    // If no thread can be started, unused memory is only returned later.
    _ = baton_purge_in_background()
}
// A closed pipe or connection is an error of a write, not the end of the process.
signal(SIGPIPE, SIG_IGN)

OpenFiles.raiseLimit()

let words = Array(CommandLine.arguments.dropFirst())
// Detached, because the main thread must not go into `dispatch_main`, as it would with an `await` here: that waits with
// all signals unblocked (`sigsuspend` with an empty set), and a SIGTERM would end the node there, undrained.
Task.detached { exit(await Baton.run(words)) }
while true { pause() }
