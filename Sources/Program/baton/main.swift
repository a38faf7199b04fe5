internal import CommandSupport
internal import CJemalloc
internal import Commands
internal import EventLoop
internal import Glibc
internal import Platform

SystemCABundle.exportToEnvironment()

// Block signals before any thread starts, because a thread without the mask would receive them. Only `serve` reads
// signals.
if CommandLine.arguments.dropFirst().first == "serve" {
    Signals.block()
    // Ignore a failure: without its background thread, jemalloc merely takes longer to release unused memory.
    _ = baton_purge_in_background()
}
// Writing to a closed pipe or connection must fail with an error, not kill the process.
signal(SIGPIPE, SIG_IGN)

FileDescriptors.raiseLimit()

let commandLineArguments = Array(CommandLine.arguments.dropFirst())
// The task is detached because an `await` here would put the main thread into `dispatch_main`. That waits with all
// signals unblocked (`sigsuspend` with an empty set), so SIGTERM would kill the node without a drain.
Task.detached {
    let status = await Output.$widthLimit.withValue(Output.terminalColumns) {
        await Baton.run(commandLineArguments, serve: serve)
    }
    exit(status)
}
while true { pause() }
