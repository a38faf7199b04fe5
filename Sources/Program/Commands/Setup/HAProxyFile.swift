internal import EventLoop

/// The balancer's configuration that `baton setup` prints. cluster/examples/haproxy.cfg gives the reasons for its settings.
struct HAProxyFile {
    struct Listener {
        let name: String
        let port: UInt16
    }

    let hosts: [String]
    let healthPort: UInt16
    let listeners: [Listener]
    let trackingUsesTLS: Bool
    /// HAProxy does not start with an IPv6 address on a host without IPv6.
    let acceptsIPv6: Bool

    var text: String {
        let sections = [Self.preamble] + nodeChecks + verdicts + listeners.flatMap(sections(for:))
        return sections.map { $0.joined(separator: "\n") + "\n" }.joined(separator: "\n")
    }

    private static let preamble = [
        """
        # Written by: baton setup --print haproxy
        global
          log stdout format raw local0 notice
          user haproxy
          group haproxy
          max-spread-checks 1ms  # after a reload, every node counts as ready until it is checked

        defaults
          mode tcp
          log global
          option dontlog-normal
          option tcpka
          timeout connect 2s
          timeout client 11m  # cutting off a client that waits for its 250 would cause a duplicate
          timeout server 11m
          timeout queue 10s
          timeout check 1s
          retries 3
          option redispatch 1
          option allbackups
          balance leastconn
          default-server inter 500ms fall 2 rise 1
        """
    ]

    private var nodeChecks: [[String]] {
        [
            ["backend ready", "  option httpchk GET /readyz"] + servers(healthPort) { _ in "check" },
            ["backend answering", "  option httpchk GET /healthz"] + servers(healthPort) { _ in "check" },
            ["backend alive  # down after about 15 s", "  option httpchk GET /healthz", "  timeout check 2s"]
                + servers(healthPort) { _ in "check inter 2s downinter 500ms fall 4" },
        ]
    }

    /// A server can track only one check, so HAProxy combines two by asking a frontend of its own.
    private var verdicts: [[String]] {
        // HAProxy 2.6 crashes when it is reloaded with -sf while it listens on an abstract socket.
        let socket = "127.0.0.1:7499"
        var frontend = [
            "# For each node: 200 sends it new clients, 404 sends none but keeps its sessions, and 503 ends them.",
            "frontend verdicts", "  bind \(socket)  # another HAProxy on this host needs another port", "  mode http",
            "  no log",
        ]
        for host in hosts {
            frontend += [
                "  http-request return status 200 if { path /first/\(host) } { srv_is_up(ready/\(host)) }",
                "  http-request return status 200 if { path /backup/\(host) } { srv_is_up(answering/\(host)) }",
                "  http-request return status 404 if { path_end /\(host) } { srv_is_up(alive/\(host)) }",
            ]
        }
        let backends = ["first", "backup"].map { name in
            [
                "backend \(name)", "  option httpchk", "  http-check send uri-lf /\(name)/%[srv_name]",
                "  http-check disable-on-404",
            ] + hosts.map { "  server \($0) \(socket) check inter 100ms fall 10" }
        }
        return [frontend + ["  http-request return status 503"]] + backends
    }

    private func sections(for listener: Listener) -> [[String]] {
        let port = listener.port
        // With `v6only`, an IPv4 client keeps its own address in the PROXY header, instead of an IPv4-mapped one.
        let binds = ["  bind :\(port)"] + (acceptsIPv6 ? ["  bind [::]:\(port) v6only"] : [])
        let head = ["listen \(listener.name)-\(port)"] + binds + ["  http-check disable-on-404"]
        let options = "on-marked-down shutdown-sessions" + (listener.name == "smtp" ? " send-proxy-v2" : "")
        // If no node is ready, fall back to those that answer: clients then wait there, and the dashboard works.
        let backups = servers(port, suffix: "-backup") { "backup track backup/\($0) \(options)" }
        guard listener.name == "tracking" else {
            return [head + servers(port) { "track first/\($0) \(options)" } + backups]
        }
        // Tracking links work without a majority, so their listener has its own health check.
        let links = ["backend links", "  option httpchk GET /healthz", "  http-check disable-on-404"]
        return [
            links + servers(port) { _ in trackingUsesTLS ? "check check-ssl verify none" : "check" },
            head + servers(port) { "track links/\($0)" } + backups,
        ]
    }

    private func servers(_ port: UInt16, suffix: String = "", options: (String) -> String) -> [String] {
        hosts.map { "  server \($0)\(suffix) \(HostPort(host: $0, port: port)) \(options($0))" }
    }
}
