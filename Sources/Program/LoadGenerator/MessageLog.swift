internal import CLinux
internal import CommandSupport
internal import Glibc
internal import Primitives
internal import Synchronization

/// The CSV file of `--book`. Lines are buffered and appended once per turn of the event loop, so that the lines of all earlier
/// turns are complete in the file, even after a crash.
final class MessageLog {
    private let descriptor: Int32
    private var bufferedBytes: [UInt8] = []

    /// Opens the file for appending, and adds the header line if it is empty.
    init(path: String, header: String) throws(CommandFailure) {
        let descriptor = baton_open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else {
            let reason = BufferedSocket.errorDescription(of: errno)
            throw CommandFailure("cannot write \(path): \(reason)", exitStatus: 2)
        }
        self.descriptor = descriptor
        if lseek(descriptor, 0, SEEK_END) == 0 { add(header + "\n") }
    }

    deinit {
        flush()
        close(descriptor)
    }

    func add(_ text: String) { bufferedBytes.append(contentsOf: text.utf8) }

    func flush() {
        _ = FileContent.write(bufferedBytes, to: descriptor)
        bufferedBytes.removeAll(keepingCapacity: true)
    }
}

/// Stores every measured latency, so that quantiles are exact.
struct LatencySamples {
    private var microseconds: [UInt32] = []

    mutating func add(nanoseconds: Int64) { microseconds.append(UInt32(clamping: nanoseconds / 1000)) }

    /// Returns the latency in milliseconds at each quantile (0 to 1), or 0 if there are no samples.
    func quantiles(_ shares: [Double]) -> [Double] {
        guard !microseconds.isEmpty else { return shares.map { _ in 0 } }
        let sorted = microseconds.sorted()
        return shares.map { share in
            let index = min(sorted.count - 1, max(0, Int((Double(sorted.count) * share).rounded(.up)) - 1))
            return Double(sorted[index]) / 1000
        }
    }
}

/// Handles signals for `send` and `sink`: SIGTERM and SIGINT stop the run, and SIGUSR1 prints its statistics.
///
/// The handlers write to a pipe, so it does not matter which thread receives a signal.
final class SignalPipe: WatchedDescriptor {
    private let onStop: () -> Void
    private let onReport: () -> Void

    init(on loop: CallbackLoop, onStop: @escaping () -> Void, onReport: @escaping () -> Void) {
        self.onStop = onStop
        self.onReport = onReport
        var ends: [Int32] = [-1, -1]
        pipe(&ends)
        for end in ends { _ = baton_fcntl(end, F_SETFL, Int32(O_NONBLOCK)) }
        signalPipeWriteEnd.store(ends[1], ordering: .releasing)
        super.init(descriptor: ends[0])
        loop.add(self)
        signal(SIGPIPE, SIG_IGN)
        for number in [SIGTERM, SIGINT, SIGUSR1] {
            signal(number) { number in
                // A signal handler must not allocate or take locks.
                var byte = UInt8(truncatingIfNeeded: number)
                _ = write(signalPipeWriteEnd.load(ordering: .acquiring), &byte, 1)
            }
        }
    }

    override func handleReadable() {
        var number: UInt8 = 0
        while read(descriptor, &number, 1) == 1 {
            if Int32(number) == SIGUSR1 { onReport() } else { onStop() }
        }
    }
}

/// The write end of the pipe from the signal handlers to the event loop.
private let signalPipeWriteEnd = Atomic<Int32>(-1)

/// Prints a line unbuffered, so that a reader on a pipe sees it at once.
func printLine(_ text: String, to descriptor: Int32 = 1) {
    Output.write(text + "\n", to: descriptor)
}

/// A CSV field without line breaks, so that each message has exactly one line.
func singleLineCSVField(_ text: String) -> String {
    CSV.encodeField(text.utf8.contains { $0 < 0x20 } ? text.escapingScalars { $0 < " " ? " " : nil } : text)
}

/// Formats a number with a fixed number of decimals, without Foundation.
func fixedPoint(_ value: Double, _ decimals: Int = 2) -> String {
    guard decimals > 0 else { return String(Int(value.rounded())) }
    var scale = 1
    for _ in 0..<decimals { scale *= 10 }
    let whole = Int((value * Double(scale)).rounded())
    let digits = String(whole.magnitude % UInt(scale))
    let fraction = String(repeating: "0", count: decimals - digits.utf8.count) + digits
    return "\(whole < 0 ? "-" : "")\(whole.magnitude / UInt(scale))" + "." + fraction
}
