internal import EventLoop
package import HTTP
internal import Logging
internal import Node
internal import Platform
internal import Primitives
internal import SMTPServer
internal import Synchronization

/// The state of loading renewed certificate files (ops/docs/operate/certificates.md).
struct CertificateWatch: ProblemSource {
    static let pollInterval = Duration.seconds(2)
    /// How long files may be unusable before `status` reports it. A certificate and its key are rarely replaced atomically.
    static let failureGracePeriod = Duration.seconds(20)

    var listeners: [ReloadableServer] = []
    var loadFailures: [CertificateFiles: (since: Instant, reason: String)] = [:]

    func reportStatus(in status: inout NodeStatus) {
        let lasting = loadFailures.values.filter { Clock.instant() - $0.since >= Self.failureGracePeriod }
        status.problems += lasting.map(\.reason).sorted().map {
            Problem(
                .certificateUnusable, severity: .warning, summary: "a changed certificate was not loaded: \($0)",
                effect: "the renewal is not in effect, and the next start may fail",
                automaticAction:
                    "keeps the previous certificate, and tries again every \(Self.pollInterval.shortDescription)",
                remedy: ["fix the files and the script that writes them; no reload is needed"])
        }
    }
}

extension RelayHandle {
    /// Loads the renewed certificates of SMTP, the upstreams and these listeners until the process ends.
    ///
    /// It polls, because inotify misses network file systems and changed symbolic links in parent directories.
    package func watchCertificates(with listeners: [ReloadableServer]) {
        certificateWatch.withLock { $0.listeners = listeners }
        let thread = WorkThread("certificates")
        Task(executorPreference: TaskPool.shared) { [self] in
            var previous: [CertificateFiles: [Int]] = [:]
            while (try? await Task.sleep(for: CertificateWatch.pollInterval)) != nil {
                let loaded = await loadedCertificates().map(\.loaded)
                let changed = await thread.run {
                    loaded.reduce(into: [CertificateFiles: [Int]]()) {
                        let version = $1.files.changeStamp
                        if version != $1.changeStamp { $0[$1.files] = version }
                    }
                }
                var failures = certificateWatch.withLock { $0.loadFailures }.filter { changed[$0.key] != nil }
                // Wait until the files stop changing: a certificate without its chain would load, but fail at clients.
                for (files, version) in changed where previous[files] == version {
                    do {
                        try await loadRenewedCertificate(files, listeners, on: thread)
                        failures[files] = nil
                        log("certificate-loaded", .info, [.init("file", files.certificate)])
                    } catch {
                        failures[files] = (failures[files]?.since ?? Clock.instant(), "\(error)")
                    }
                }
                certificateWatch.withLock { $0.loadFailures = failures }
                previous = changed
            }
        }
    }

    /// Reloads a certificate and key wherever they are used. A concurrent reload takes precedence; the next poll fixes a stale one.
    private func loadRenewedCertificate(
        _ files: CertificateFiles, _ listeners: [ReloadableServer], on thread: WorkThread
    ) async throws {
        let (old, upstreams) = await onLoop { [self] in (server.tls, deliveries.upstreams(using: files)) }
        let (new, clients) = try await thread.run {
            Result {
                if let problem = unreadableReason(files.certificate) ?? SecretFile.problem(of: files.key) {
                    throw SecretFile.Refusal(text: problem)
                }
                guard try TLSServerContext([files]).certificates[0].certificate.isValid(at: Clock.wall()) else {
                    throw SecretFile.Refusal(text: "\(files.certificate) has expired, or is not valid yet")
                }
                for listener in listeners { try listener.reloadCertificate(files) }
                return try (old?.renewing(files), Deliveries.loadTLSSettings(upstreams))
            }
        }.get()
        await onLoop { [self] in
            if server.tls?.defaultContext === old?.defaultContext { server.tls = new }
            deliveries.replaceTLS(upstreams, clients)
        }
    }
}
