internal import AdminTypes
internal import Configuration
internal import EventLoop
internal import Glibc
internal import Node
internal import Platform
internal import Primitives
internal import Relay
internal import Routing

/// Checks the machine that a node runs on. Each check that blocks has its own thread.
struct MachineExamination: Sendable {
    private static let syncSampleCount = 20
    private static let connectTimeoutMilliseconds: Int32 = 3000

    private let configuration: Configuration
    private let syncTimes: Histogram
    private let status: NodeStatus
    private let certificates: [PresentedCertificate]

    init(
        _ configuration: Configuration, syncTimes: Histogram, status: NodeStatus, certificates: [PresentedCertificate]
    ) {
        self.configuration = configuration
        self.certificates = certificates
        self.syncTimes = syncTimes
        self.status = status
    }

    /// Checks the upstreams in parallel, because one that does not respond takes three seconds.
    func runChecks() async -> [ExaminationAnswer.Line] {
        let places = configuration.upstreams.flatMap { upstream in upstream.addresses.map { (upstream, $0) } }
        return await withTaskGroup(of: (Int, [ExaminationAnswer.Line]).self) { group in
            group.addTask {
                (
                    -1,
                    await runOnNewThread {
                        [diskSyncFinding, diskSpaceFinding, openFileLimitFinding].compactMap { $0 }
                            + certificates.map(certificateFinding) + [hostnameFinding]
                    }
                )
            }
            for (index, (upstream, address)) in places.enumerated() {
                group.addTask { (index, [await runOnNewThread { self.probeUpstream(upstream, address) }]) }
            }
            var all: [(Int, [ExaminationAnswer.Line])] = []
            for await found in group { all.append(found) }
            return all.sorted { $0.0 < $1.0 }.flatMap(\.1)
        }
    }

    private func finding(_ result: ExaminationAnswer.Result, _ check: String, _ text: String) -> ExaminationAnswer.Line
    {
        ExaminationAnswer.Line(configuration.node.name, result, check, text)
    }

    // MARK: The disk

    /// Every acknowledgement waits for a sync, so the sync time decides the latency for clients.
    private var diskSyncFinding: ExaminationAnswer.Line? {
        let path = configuration.node.dataDirectory + "/examination.tmp"
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return finding(.fail, "sync", "\(path): \(errnoDescription())") }
        defer {
            close(descriptor)
            unlink(path)
        }
        var times = Histogram()
        let block = [UInt8](repeating: 0x61, count: 4096)
        for _ in 0..<MachineExamination.syncSampleCount {
            let began = Clock.instant()
            guard write(descriptor, block, block.count) == block.count, fdatasync(descriptor) == 0 else {
                return finding(.fail, "sync", "\(path): \(errnoDescription())")
            }
            times.record(Clock.instant() - began)
        }
        let p99 = times.quantile(0.99)
        let since = syncTimes.count > 0 ? "; p99 since startup \(syncTimes.quantile(0.99).shortDescription)" : ""
        let text = "4 KiB: median \(times.quantile(0.5).shortDescription), p99 \(p99.shortDescription)\(since)"
        if p99 > .milliseconds(250) { return finding(.fail, "sync", text + ": this delays every 250 reply") }
        return finding(p99 > .milliseconds(50) ? .warn : .pass, "sync", text)
    }

    private var diskSpaceFinding: ExaminationAnswer.Line {
        let share = status.diskTotal.bytes > 0 ? Double(status.diskFree.bytes) / Double(status.diskTotal.bytes) : 0
        let text = "\(status.diskFree) of \(status.diskTotal) free in \(configuration.node.dataDirectory)"
        if status.problems.contains(where: { $0.kind == .diskLow }) {
            return finding(.fail, "space", text + ": below node.minimumFree, so no mail is accepted")
        }
        return finding(share < 0.15 ? .warn : .pass, "space", text)
    }

    /// The limit on file descriptors also limits connections.
    private var openFileLimitFinding: ExaminationAnswer.Line {
        let allowed = FileDescriptors.limit
        let wanted = configuration.smtp.maximumConnections + configuration.reservedDescriptorCount
        let text = "\(allowed) open files allowed, up to \(wanted) needed"
        guard allowed < wanted else { return finding(.pass, "files", text) }
        return finding(.warn, "files", text + ": fewer clients can connect; raise LimitNOFILE= in the systemd unit")
    }

    /// Describes the certificate in use, and whether its file has been renewed since.
    private func certificateFinding(_ shown: PresentedCertificate) -> ExaminationAnswer.Line {
        guard let onDisk = TLSCertificate(file: shown.file) else {
            return finding(.fail, "certificate", "\(shown.file) is no longer readable: the next start would fail")
        }
        let left = (shown.certificate.expiry ?? status.time) - status.time
        let names = shown.certificate.dnsNames.prefix(3).joined(separator: ", ")
        let text = "\(shown.file) (\(names)) " + (left > .zero ? "expires in \(left.shortDescription)" : "has expired")
        if onDisk.fingerprint != shown.certificate.fingerprint {
            return finding(.warn, "certificate", "\(text); the file holds another that is not loaded: see baton status")
        }
        let urgency = shown.certificate.expiryUrgency(at: status.time)
        return finding(urgency == .critical ? .fail : urgency == .warning ? .warn : .pass, "certificate", text)
    }

    // MARK: The network

    /// Many servers refuse a relay whose HELO name does not resolve, although RFC 5321 §4.1.4 forbids such a refusal.
    private var hostnameFinding: ExaminationAnswer.Line {
        let name = configuration.smtp.hostname
        let reserved = [".invalid", ".test", ".example", ".localhost"]
        if reserved.contains(where: name.hasSuffix) {
            return finding(.pass, "name", "\(name) is reserved for testing and was not looked up")
        }
        do throws(ResolveError) {
            let found = try SocketAddress.lookUp(name, port: 25)
            return finding(.pass, "name", "smtp.hostname \(name) resolves to \(found.first?.host ?? "an address")")
        } catch {
            return finding(.warn, "name", "smtp.hostname \(error); upstreams may reject this HELO name")
        }
    }

    private func probeUpstream(_ upstream: Upstream, _ address: String) -> ExaminationAnswer.Line {
        guard let place = HostPort(text: address) else {
            return finding(.fail, "upstream", "\(upstream.name): \(address) is not a valid address")
        }
        let found: [SocketAddress]
        do throws(ResolveError) {
            found = try SocketAddress.lookUp(place.host, port: place.port)
        } catch {
            return finding(.fail, "upstream", "\(upstream.name): \(error)")
        }
        var last = "no address"
        for address in found {
            let began = Clock.instant()
            switch readGreeting(of: address, isSilent: upstream.implicitTLS) {
            case .success(let said):
                let words =
                    "\(upstream.name): \(place) responded in \((Clock.instant() - began).shortDescription): \(said)"
                return finding(said.hasPrefix("2") || upstream.implicitTLS ? .pass : .fail, "upstream", words)
            case .failure(let failure): last = failure.text
            }
        }
        return finding(.fail, "upstream", "\(upstream.name): \(place): \(last)")
    }

    private struct Failure: Error { var text: String }

    /// Connects and reads the greeting, unless the server expects TLS first.
    private func readGreeting(of address: SocketAddress, isSilent: Bool) -> Result<String, Failure> {
        let descriptor = socket(
            address.family, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue) | Int32(SOCK_NONBLOCK.rawValue),
            0)
        guard descriptor >= 0 else { return .failure(Failure(text: errnoDescription())) }
        defer { close(descriptor) }
        let result = address.connect(descriptor)
        guard result == 0 || errno == EINPROGRESS else { return .failure(Failure(text: errnoDescription())) }
        guard pollSocket(descriptor, POLLOUT) else { return .failure(Failure(text: "no response within 3 s")) }
        var error: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &length)
        guard error == 0 else { return .failure(Failure(text: String(cString: strerror(error)))) }
        if isSilent { return .success("connected") }
        guard pollSocket(descriptor, POLLIN) else {
            return .failure(Failure(text: "connected, but no greeting within 3 s"))
        }
        var buffer = [UInt8](repeating: 0, count: 512)
        let count = read(descriptor, &buffer, buffer.count)
        guard count > 0 else { return .failure(Failure(text: "connection closed without a greeting")) }
        _ = send(descriptor, "QUIT\r\n", 6, Int32(MSG_NOSIGNAL))
        let said = buffer[..<count].prefix { $0 != 0x0d && $0 != 0x0a }
        return .success(String(decoding: said.prefix(80), as: UTF8.self))
    }

    private func pollSocket(_ descriptor: Int32, _ events: Int32) -> Bool {
        var poll = pollfd(fd: descriptor, events: Int16(events), revents: 0)
        return Glibc.poll(&poll, 1, MachineExamination.connectTimeoutMilliseconds) > 0
    }
}

private func errnoDescription() -> String { String(cString: strerror(errno)) }

/// Runs blocking work on a new thread, which exits afterwards.
func runOnNewThread<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
    await withCheckedContinuation { continuation in
        do {
            try detachThread { continuation.resume(returning: work()) }
        } catch {
            // If no thread can be created, run the work on the current one.
            continuation.resume(returning: work())
        }
    }
}
