// swift-tools-version: 6.2
import PackageDescription

let strict: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    // Dynamic exclusivity checks were a third of the user instructions of a message (measured 2026-11);
    // debug builds and tests keep them.
    .unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release)),
    // Functions that have grown to this many blocks take nothing more in. With the default of 400 the compiler needs 226 s of
    // processor time for `Node`, with this 138 s. It costs at most 3 % of a message's instructions (2026-12).
    .unsafeFlags(["-Xllvm", "-sil-inline-overall-caller-block-limit=40"], .when(configuration: .release)),
]

// Optimising takes most of a release build's time: what no message passes through goes without.
let unoptimised = strict + [.unsafeFlags(["-Onone"], .when(configuration: .release))]

// By default each batch of files expands the test macros anew, and so does the job that emits the module. One job for the
// whole module takes half the time.
let oneJob = [
    "-whole-module-optimization", "-disable-batch-mode", "-no-emit-module-separately-wmo", "-num-threads", "2",
]

func part(_ name: String, _ dependencies: String, exclude: [String] = [], settings: [SwiftSetting] = strict) -> Target {
    .target(name: name, dependencies: names(dependencies), exclude: exclude, swiftSettings: settings)
}

func program(_ name: String, _ dependencies: String, settings: [SwiftSetting] = strict) -> Target {
    .executableTarget(name: name, dependencies: names(dependencies), swiftSettings: settings)
}

func cTarget(_ name: String, linking libraries: [String] = []) -> Target {
    .target(name: name, linkerSettings: libraries.map { .linkedLibrary($0) })
}

func library(_ name: String, pkgConfig: String? = nil, apt: String) -> Target {
    .systemLibrary(name: name, pkgConfig: pkgConfig, providers: [.apt([apt])])
}

func tests(_ name: String, _ dependencies: String, exclude: [String] = []) -> Target {
    .testTarget(
        name: name, dependencies: names(dependencies) + ["TestSupport"], exclude: exclude,
        swiftSettings: unoptimised + [.unsafeFlags(oneJob)])
}

func names(_ list: String) -> [Target.Dependency] {
    list.split(whereSeparator: \.isWhitespace).map { .byName(name: String($0)) }
}

/// Places targets in a folder of Sources. `ops/imports` checks the direction of imports between the folders.
func layer(_ folder: String, _ targets: Target...) -> [Target] {
    for target in targets { target.path = "Sources/\(folder)/\(target.path ?? target.name)" }
    return targets
}

/// Places a target in the folder that it shares with the other targets of its feature.
func feature(_ folder: String, _ target: Target) -> Target {
    target.path = "\(folder)/\(target.name)"
    return target
}

let system = layer(
    "Base/System",
    cTarget("CChecksum", linking: ["m"]),
    cTarget("CCrash"),
    cTarget("CEmbeddedFiles"),
    cTarget("CJemalloc", linking: ["jemalloc"]),
    cTarget("CLinux"),
    cTarget("CMicroHTTPD", linking: ["microhttpd", "gnutls"]),
    cTarget("CReplyTables"),
    .systemLibrary(name: "CByteScan"),
    library("CTLS", pkgConfig: "libssl", apt: "libssl-dev"),
    library("CCrypto", pkgConfig: "libcrypto", apt: "libssl-dev"),
    library("CSASL", pkgConfig: "libgsasl", apt: "libgsasl-dev"),
    library("CCurl", pkgConfig: "libcurl", apt: "libcurl4-openssl-dev"),
    // Its pkg-config file requires packages that only a static library needs.
    library("CUnbound", apt: "libunbound-dev"),
    library("CSQLite", pkgConfig: "sqlite3", apt: "libsqlite3-dev"),
    library("CZlib", pkgConfig: "zlib", apt: "zlib1g-dev"),
    library("CZip", apt: "libzip-dev"),
    library("CExpat", apt: "libexpat1-dev"),
    library("CIDN2", apt: "libidn2-dev"))

let base = layer(
    "Base",
    part("Primitives", "CChecksum CCrypto"),
    part("Crashes", "Primitives CCrash"),
    part("Platform", "Primitives Crashes CLinux"),
    part("EventLoop", "Primitives Crashes CLinux CTLS CCrypto"),
    part("DNS", "Primitives EventLoop CUnbound"),
    part("Compression", "CZlib"),
    part("HTTP", "Primitives Crashes Platform EventLoop CMicroHTTPD CCurl Compression"),
    part("SQLiteDatabase", "Primitives CSQLite"),
    part("Authentication", "Primitives CSASL CCrypto"))

let formats = layer(
    "Formats",
    part("SMTP", "Primitives CByteScan CCrypto CIDN2"),
    part("Journal", "Primitives CByteScan"),
    part("MailEvents", "Primitives Crashes SMTP Journal CCrypto"),
    part("Tracking", "Primitives SMTP CCrypto"),
    part("Templates", "Primitives"),
    part("Contacts", "Primitives SMTP"),
    part("Feedback", "Primitives SMTP CCrypto"),
    part("MailAPI", "Primitives SMTP MailEvents Tracking Templates CEmbeddedFiles", exclude: ["openapi.json"]))

let queue = layer(
    "Queue",
    part("Cluster", "Primitives Journal"),
    part(
        "Routing", "Primitives SMTP CReplyTables",
        exclude: ["Replies/reply-rules.tsv", "Replies/reply-words.tsv", "Replies/providers.tsv"]),
    part("Node", "Primitives Crashes SMTP Journal Cluster Routing CCrypto"),
    part("ClusterStatus", "Primitives Cluster Node"))

let simulation = layer(
    "Simulation",
    part("Simulator", "Primitives Crashes SMTP Journal Cluster Routing Node ClusterStatus"),
    program("simulate", "Simulator Cluster Primitives CJemalloc"))

let service = layer(
    "Service",
    part("Store", "Primitives Platform SQLiteDatabase"),
    feature("History", part("MailHistory", "Primitives SMTP Journal Routing Platform SQLiteDatabase Store")),
    part(
        "Configuration", "Primitives SMTP Routing Authentication Feedback MailHistory Platform EventLoop DNS HTTP",
        settings: unoptimised),
    feature(
        "Events",
        part(
            "EventStore",
            "Primitives Crashes MailEvents MailHistory Platform EventLoop HTTP SQLiteDatabase Store")),
    part("Logging", "Primitives SMTP Cluster Node Platform EventLoop Configuration"),

    // Accepting mail. These targets reach the node only through `NodeGateway`: they must not depend on Relay or Admin.
    part(
        "Submission",
        """
        Primitives Crashes SMTP Journal Cluster Routing Node Authentication Platform EventLoop Configuration Logging
        Tracking CLinux
        """),
    part(
        "SMTPServer",
        "Primitives Crashes SMTP Node Authentication Platform EventLoop Configuration Logging Submission Routing"),
    part(
        "SendingAPI",
        """
        Primitives Crashes SMTP Node MailAPI MailHistory Platform EventLoop HTTP Configuration Logging Submission
        Journal Tracking Templates MailEvents Store
        """),

    part(
        "Relay",
        """
        Primitives Crashes SMTP Journal Cluster Routing Node Authentication Feedback MailHistory Platform EventLoop DNS
        HTTP Configuration Logging Submission SMTPServer SQLiteDatabase Store MailEvents EventStore Tracking CLinux
        CCrash
        """),

    // The features, as services that both HTTP APIs call.
    part(
        "NodeServices",
        """
        Primitives Crashes Platform EventLoop HTTP SQLiteDatabase SMTP MailAPI Cluster Node Store MailHistory
        Logging Submission SMTPServer SendingAPI Relay
        """),
    part("QueueControl", "Primitives SMTP HTTP SQLiteDatabase MailHistory Cluster Node Submission Relay NodeServices"),
    feature(
        "History",
        part(
            "History",
            """
            Primitives Platform EventLoop HTTP SQLiteDatabase Store SMTP MailHistory EventStore Logging Node Relay
            NodeServices
            """
        )),
    part(
        "Campaigns",
        """
        Primitives Crashes Platform EventLoop HTTP SQLiteDatabase Journal MailEvents Templates Contacts MailAPI Node
        Store MailHistory EventStore Submission SendingAPI Relay NodeServices History
        """),
    feature(
        "Events",
        part(
            "Events",
            """
            Primitives Platform EventLoop HTTP SQLiteDatabase SMTP MailEvents Tracking Feedback Cluster Routing Node
            MailHistory Configuration EventStore Logging Relay NodeServices History Campaigns
            """)),
    part(
        "Accounts",
        """
        Primitives Platform EventLoop DNS HTTP SQLiteDatabase Authentication SMTP MailEvents Templates MailAPI Cluster
        Routing Node MailHistory Configuration Submission SendingAPI Relay NodeServices QueueControl History Campaigns
        Events Store
        """),
    part(
        "Backup",
        """
        Primitives Platform EventLoop HTTP SQLiteDatabase SMTP Journal Cluster Routing Node MailHistory Logging
        Submission Relay NodeServices QueueControl History
        """),
    part(
        "Alerts",
        """
        Primitives Platform EventLoop HTTP SMTP MailAPI MailEvents Cluster Node Configuration EventStore Submission
        NodeServices ClusterStatus
        """, settings: unoptimised),
    part(
        "AdminTypes", "Primitives SMTP Routing Node MailHistory Configuration Relay Backup ClusterStatus",
        settings: unoptimised),
    part("SenderDomains", "Primitives EventLoop DNS SMTP Relay AdminTypes", settings: unoptimised),
    part(
        "Admin",
        """
        CEmbeddedFiles Primitives Crashes Platform EventLoop HTTP SMTP Cluster Routing Node MailHistory
        Configuration Submission SendingAPI Relay NodeServices QueueControl History Campaigns Events Accounts Backup
        ClusterStatus Alerts AdminTypes MailAPI EventStore DNS SenderDomains
        """, exclude: ["Dashboard/Web"]))

let programs = layer(
    "Program",
    part("PostfixImport", "Primitives SMTP Routing Configuration", settings: unoptimised),
    part("CommandSupport", "Primitives"),
    part("ListFiles", "Primitives SMTP Contacts CommandSupport Compression CZip CExpat"),
    part("LoadGenerator", "Primitives Platform EventLoop CommandSupport CLinux"),
    part("Sendmail", "Primitives SMTP Platform EventLoop CommandSupport CLinux"),
    // Code that loops over bulk data belongs in the targets above.
    part(
        "Commands",
        """
        Primitives SMTP Journal Cluster Node Routing Authentication Platform EventLoop DNS HTTP Configuration Logging
        Relay CEmbeddedFiles MailHistory SQLiteDatabase EventStore Submission Templates PostfixImport MailAPI
        MailEvents Contacts CommandSupport ListFiles LoadGenerator Sendmail CLinux NodeServices QueueControl History
        Campaigns Events Accounts Backup ClusterStatus Alerts AdminTypes SenderDomains
        """, settings: unoptimised),
    program(
        "baton",
        """
        Primitives Platform EventLoop HTTP Configuration Logging SendingAPI Relay Events ClusterStatus Admin
        CommandSupport Commands CJemalloc
        """, settings: unoptimised))

let testTargets: [Target] = [
    // The fuzz targets, which `ops/fuzz` runs under libFuzzer and FuzzingTests on the inputs that it found.
    .target(
        name: "Fuzzing",
        dependencies: names(
            """
            MailAPI Configuration Store Node Cluster Journal SMTP Primitives MailHistory Routing MailEvents Tracking
            Authentication Templates PostfixImport Contacts ListFiles
            """),
        path: "Tests/Fuzzing", exclude: ["Corpora", "words.txt"], swiftSettings: strict),
    .target(name: "TestSupport", path: "Tests/TestSupport", swiftSettings: unoptimised),
    tests("FuzzingTests", "Fuzzing Primitives"),
    tests("PrimitivesTests", "Primitives"),
    tests("SMTPTests", "SMTP Primitives"),
    tests("JournalTests", "Journal Primitives"),
    tests("ClusterTests", "Cluster Journal Primitives"),
    // The tests read the replies from files: as arrays in the code they took half a minute to compile.
    tests(
        "RoutingTests", "Routing SMTP Primitives",
        exclude: ["replies", "more-replies", "fresh-replies", "written-replies"].map { "Replies/\($0).tsv" }),
    tests("NodeTests", "Crashes Node ClusterStatus Routing Cluster Journal SMTP Primitives"),
    tests("SimulatorTests", "Simulator Node ClusterStatus Primitives"),
    tests("AuthenticationTests", "Authentication Primitives"),
    tests("MailAPITests", "MailAPI Primitives", exclude: ["Samples"]),
    tests("PostfixImportTests", "PostfixImport Routing Primitives"),
    tests("ContactsTests", "Contacts Primitives"),
    tests("TrackingTests", "Tracking SMTP Primitives"),
    tests("MailEventsTests", "MailEvents Primitives"),
    tests("MailHistoryTests", "MailHistory Journal Routing Primitives"),
    tests("StoreTests", "Store SQLiteDatabase Primitives"),
    tests("FeedbackTests", "Feedback SMTP Primitives"),
    tests("EventLoopTests", "EventLoop Primitives CLinux"),
    tests("DNSTests", "DNS EventLoop Primitives"),
    tests("RelayTests", "Relay"),
    tests("HTTPTests", "HTTP Primitives"),
    tests(
        "AdminTests",
        """
        Crashes Cluster Feedback Relay Node EventLoop Primitives NodeServices QueueControl Events ClusterStatus
        Alerts AdminTypes Admin MailHistory
        """),
    tests(
        "BatonTests",
        """
        baton Commands CommandSupport ListFiles LoadGenerator Sendmail DNS EventLoop HTTP Relay SMTP Primitives
        QueueControl Backup ClusterStatus AdminTypes Admin SenderDomains Feedback
        """),
]

// SwiftPM links all test targets into one program. `ops/test` names those it runs, so that the others are not built.
let wantedTests = Context.environment["BATON_TESTS"]?.split(separator: " ").map(String.init)
let chosenTests = testTargets.filter { target in
    // The prefix keeps Fuzzing for FuzzingTests.
    target.name == "TestSupport" || wantedTests?.contains { $0.hasPrefix(target.name) } != false
}

let package = Package(
    name: "baton",
    products: [
        .executable(name: "baton", targets: ["baton"]),
        .executable(name: "simulate", targets: ["simulate"]),
    ],
    targets: Array([system, base, formats, queue, simulation, service, programs, chosenTests].joined()),
    swiftLanguageModes: [.v6]
)

// Its `main` is in the runtime of libFuzzer, which only `swift build --sanitize fuzzer` links.
if Context.environment["BATON_FUZZ"] != nil {
    package.targets.append(
        .executableTarget(
            name: "fuzz", dependencies: ["Fuzzing"], path: "Tests/fuzz",
            swiftSettings: strict + [.unsafeFlags(["-parse-as-library"])]))
}
