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
    // A module's interface then appears before its code is optimised, and the modules that import it need not wait.
    .unsafeFlags(["-disable-cmo"], .when(configuration: .release)),
    // Functions that have grown to this many blocks take nothing more in. With the default of 400 the compiler needs 226 s of
    // processor time for `Node`, with this 138 s. Without this and the line above a message takes 3 % fewer instructions (2026-12).
    .unsafeFlags(["-Xllvm", "-sil-inline-overall-caller-block-limit=40"], .when(configuration: .release)),
]

// Optimising takes most of a release build's time: what no message passes through goes without.
let unoptimised = strict + [.unsafeFlags(["-Onone"], .when(configuration: .release))]

// What `cluster/up` builds to try Baton out takes 0.6 of the time, and 1.7 times the instructions a message.
let isTryout = Context.environment["BATON_TRYOUT"] != nil
let optimised = isTryout ? strict + [.unsafeFlags(["-Osize"], .when(configuration: .release))] : strict
/// Few instructions of a message are here.
let lesser = isTryout ? unoptimised + [.define("TRYOUT")] : strict

func part(_ name: String, _ dependencies: [Target.Dependency] = [], settings: [SwiftSetting] = optimised) -> Target {
    .target(name: name, dependencies: dependencies, swiftSettings: settings)
}

func cTarget(_ name: String, linking libraries: [String] = []) -> Target {
    .target(name: name, path: "Sources/System/\(name)", linkerSettings: libraries.map { .linkedLibrary($0) })
}

func library(_ name: String, pkgConfig: String? = nil, apt: String) -> Target {
    .systemLibrary(name: name, path: "Sources/System/\(name)", pkgConfig: pkgConfig, providers: [.apt([apt])])
}

func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: dependencies, swiftSettings: unoptimised)
}

let package = Package(
    name: "baton",
    products: [
        .executable(name: "baton", targets: ["baton"]),
        .executable(name: "simulate", targets: ["simulate"]),
    ],
    targets: [
        // Sources/System: bindings to system libraries, and C helpers.
        cTarget("CChecksum", linking: ["m"]),
        cTarget("CEmbeddedFiles"),
        cTarget("CLinux"),
        cTarget("CMicroHTTPD", linking: ["microhttpd", "gnutls"]),
        .systemLibrary(name: "CByteScan", path: "Sources/System/CByteScan"),
        library("CTLS", pkgConfig: "libssl", apt: "libssl-dev"),
        library("CCrypto", pkgConfig: "libcrypto", apt: "libssl-dev"),
        library("CSASL", pkgConfig: "libgsasl", apt: "libgsasl-dev"),
        library("CCurl", pkgConfig: "libcurl", apt: "libcurl4-openssl-dev"),
        // Its pkg-config file requires packages that only a static library needs.
        library("CUnbound", apt: "libunbound-dev"),
        library("CSQLite", pkgConfig: "sqlite3", apt: "libsqlite3-dev"),
        library("CZlib", pkgConfig: "zlib", apt: "zlib1g-dev"),
        library("CJemalloc", apt: "libjemalloc-dev"),
        library("CIDN2", apt: "libidn2-dev"),

        // Without I/O: no socket, file, clock or randomness.
        part("Primitives", ["CChecksum", "CCrypto"]),
        part("SMTP", ["Primitives", "CByteScan", "CCrypto", "CIDN2"]),
        part("Journal", ["Primitives", "CByteScan"]),
        part("Cluster", ["Primitives", "Journal"]),
        .target(
            name: "Routing", dependencies: ["Primitives", "SMTP", "CEmbeddedFiles"],
            exclude: ["Replies/reply-rules.tsv", "Replies/reply-words.tsv", "Replies/providers.tsv"],
            swiftSettings: lesser),
        part("Node", ["Primitives", "SMTP", "Journal", "Cluster", "Routing", "CCrypto"]),
        part("MailEvents", ["Primitives", "SMTP", "Journal", "CCrypto"], settings: lesser),
        part("Tracking", ["Primitives", "SMTP", "CCrypto"], settings: lesser),
        part("Templates", ["Primitives"], settings: lesser),
        part("Contacts", ["Primitives", "SMTP"], settings: lesser),
        part("Simulator", ["Primitives", "SMTP", "Journal", "Cluster", "Routing", "Node"]),
        .executableTarget(
            name: "simulate", dependencies: ["Simulator", "Cluster", "Primitives"], swiftSettings: strict),

        // With I/O.
        part("Authentication", ["Primitives", "CSASL", "CCrypto"], settings: lesser),
        .target(
            name: "MailAPI",
            dependencies: ["Primitives", "SMTP", "MailEvents", "Tracking", "Templates", "CEmbeddedFiles"],
            exclude: ["openapi.json"], swiftSettings: lesser),
        part("Feedback", ["Primitives", "SMTP", "CCrypto"], settings: lesser),
        part("SQLiteDatabase", ["Primitives", "CSQLite"], settings: lesser),
        part(
            "MailHistory", ["Primitives", "SMTP", "Journal", "Routing", "Platform", "SQLiteDatabase"], settings: lesser),
        part("Store", ["Primitives", "Platform", "SQLiteDatabase"], settings: lesser),
        part("EventLoop", ["Primitives", "CLinux", "CTLS", "CCrypto"]),
        part("DNS", ["Primitives", "EventLoop", "CUnbound"], settings: lesser),
        part("Platform", ["Primitives", "CLinux"]),
        part("HTTP", ["Primitives", "Platform", "EventLoop", "CMicroHTTPD", "CCurl", "CZlib"], settings: lesser),
        part(
            "Configuration",
            [
                "Primitives", "SMTP", "Routing", "Node", "Authentication", "Feedback", "MailHistory", "Platform",
                "EventLoop", "DNS", "HTTP",
            ], settings: unoptimised),
        part("PostfixImport", ["Primitives", "SMTP", "Routing", "Configuration"], settings: unoptimised),
        part(
            "EventStore",
            [
                "Primitives", "Routing", "MailEvents", "MailHistory", "Platform", "EventLoop", "HTTP", "SQLiteDatabase",
                "Store",
            ],
            settings: lesser),
        part("Logging", ["Primitives", "SMTP", "Cluster", "Node", "Platform", "EventLoop", "Configuration"]),

        // Accepting mail. These targets reach the node only through `NodeGateway`: they must not depend on Relay or Admin.
        part(
            "Submission",
            [
                "Primitives", "SMTP", "Journal", "Cluster", "Routing", "Node", "Authentication", "Platform",
                "EventLoop",
                "Configuration", "Logging", "Tracking", "CLinux",
            ]),
        part(
            "SMTPServer",
            [
                "Primitives", "SMTP", "Node", "Authentication", "Platform", "EventLoop", "Configuration", "Logging",
                "Submission", "Routing",
            ]),
        part(
            "SendingAPI",
            [
                "Primitives", "SMTP", "Node", "MailAPI", "MailHistory", "Platform", "EventLoop", "HTTP",
                "Configuration", "Logging", "Submission", "Journal", "Tracking", "Templates", "MailEvents",
            ], settings: lesser),

        // The running node, its admin API, and the program.
        part(
            "Relay",
            [
                "Primitives", "SMTP", "Journal", "Cluster", "Routing", "Node", "Authentication", "Feedback",
                "MailHistory", "Platform", "EventLoop", "DNS", "HTTP", "Configuration", "Logging", "Submission",
                "SMTPServer", "SQLiteDatabase", "Store", "MailEvents", "EventStore", "Tracking", "CLinux",
            ]),
        .target(
            name: "Admin",
            dependencies: [
                "Primitives", "SMTP", "Cluster", "Routing", "Node", "Feedback", "MailHistory", "Platform",
                "EventLoop", "HTTP", "Configuration", "Logging", "Submission", "SMTPServer", "SendingAPI", "Relay",
                "MailAPI", "MailEvents", "EventStore", "Tracking", "SQLiteDatabase", "Authentication", "DNS", "Store",
                "Templates", "Contacts", "Journal", "CEmbeddedFiles",
            ],
            exclude: ["Dashboard/Web"],
            swiftSettings: lesser),
        .executableTarget(
            name: "baton",
            dependencies: [
                "Primitives", "SMTP", "Journal", "Cluster", "Node", "Routing", "Authentication", "Platform",
                "EventLoop", "DNS", "HTTP", "Configuration", "Logging", "SendingAPI", "Relay", "Admin",
                "CEmbeddedFiles", "MailHistory", "SQLiteDatabase", "EventStore", "Submission", "Templates",
                "PostfixImport", "MailAPI", "MailEvents", "Contacts",
                "CJemalloc", "CLinux",
            ],
            swiftSettings: lesser),

        // What `ops/fuzz` feeds with hostile bytes, and the tests with what it found.
        .target(
            name: "Fuzzing",
            dependencies: [
                "MailAPI", "Configuration", "Relay", "Store", "Node", "Cluster", "Journal", "SMTP", "Primitives",
                "MailHistory", "Routing", "MailEvents", "Tracking", "Authentication", "Templates", "PostfixImport",
                "Contacts",
            ],
            path: "Tests/Fuzzing", exclude: ["Corpora", "words.txt"], swiftSettings: strict),
        tests("FuzzingTests", ["Fuzzing", "Primitives"]),

        tests("PrimitivesTests", ["Primitives"]),
        tests("SMTPTests", ["SMTP", "Primitives"]),
        tests("JournalTests", ["Journal", "Primitives"]),
        tests("ClusterTests", ["Cluster", "Journal", "Primitives"]),
        // Read from beside the tests: as arrays in the code they took half a minute to compile.
        .testTarget(
            name: "RoutingTests", dependencies: ["Routing", "SMTP", "Primitives"],
            exclude: [
                "Replies/replies.tsv", "Replies/more-replies.tsv", "Replies/fresh-replies.tsv",
                "Replies/written-replies.tsv",
            ],
            swiftSettings: unoptimised),
        tests("NodeTests", ["Node", "Routing", "Cluster", "Journal", "SMTP", "Primitives"]),
        tests("SimulatorTests", ["Simulator", "Node", "Primitives"]),
        tests("AuthenticationTests", ["Authentication", "Primitives"]),
        .testTarget(
            name: "MailAPITests", dependencies: ["MailAPI", "Primitives"], exclude: ["Samples"],
            swiftSettings: unoptimised),
        tests("PostfixImportTests", ["PostfixImport", "Routing", "Primitives"]),
        tests("ContactsTests", ["Contacts", "Primitives"]),
        tests("TrackingTests", ["Tracking", "SMTP", "Primitives"]),
        tests("MailEventsTests", ["MailEvents", "Primitives"]),
        tests("MailHistoryTests", ["MailHistory", "Journal", "Routing", "Primitives"]),
        tests("StoreTests", ["Store", "SQLiteDatabase", "Primitives"]),
        tests("FeedbackTests", ["Feedback", "SMTP", "Primitives"]),
        tests("EventLoopTests", ["EventLoop", "Primitives", "CLinux"]),
        tests("DNSTests", ["DNS", "EventLoop", "Primitives"]),
        tests("RelayTests", ["Relay"]),
        tests("HTTPTests", ["HTTP"]),
        tests("AdminTests", ["Admin", "Cluster", "Feedback", "Relay", "Node", "EventLoop", "Primitives"]),
        tests("BatonTests", ["baton", "Admin", "DNS", "EventLoop", "Relay", "SMTP", "Primitives"]),
    ],
    swiftLanguageModes: [.v6]
)

// Its `main` is in the runtime of libFuzzer, which only `swift build --sanitize fuzzer` links.
if Context.environment["BATON_FUZZ"] != nil {
    package.targets.append(
        .executableTarget(
            name: "fuzz", dependencies: ["Fuzzing"], path: "Tests/fuzz",
            swiftSettings: strict + [.unsafeFlags(["-parse-as-library"])]))
}
