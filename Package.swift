// swift-tools-version: 6.2
import PackageDescription

// Compiles a module in one job instead of batches of files. That is faster from scratch, but not incremental.
let oneJob = [
    "-whole-module-optimization", "-disable-batch-mode", "-no-emit-module-separately-wmo", "-num-threads", "2",
]

let strict: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    // CI always builds from scratch.
    .unsafeFlags(Context.environment["CI"] == nil ? [] : oneJob, .when(configuration: .debug)),
    // Dynamic exclusivity checks were a third of the user instructions of a message (measured 2026-11);
    // debug builds and tests keep them.
    .unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release)),
    // Functions that have grown to this many blocks take nothing more in. With the default of 400 the compiler needs 226 s of
    // processor time for `Node`, with this 138 s. It costs at most 3 % of a message's instructions (2026-12).
    .unsafeFlags(["-Xllvm", "-sil-inline-overall-caller-block-limit=40"], .when(configuration: .release)),
    // By default the compiler saves code size by copying a struct of medium size as a whole, with every reference in it, even to
    // read one field.
    .unsafeFlags(["-Xfrontend", "-disable-aggressive-reg2mem"], .when(configuration: .release)),
    // Keeps LLVM's dead store elimination within one basic block. Across blocks, Swift 6.3.1 can drop the first store to an async
    // function's result: `var all = …; for await … { all[i] = … }; return all` returned garbage if the loop did not run.
    .unsafeFlags(["-Xllvm", "-dse-memoryssa-otherbb-cost=1000"], .when(configuration: .release)),
]

// Optimising takes most of a release build's time: what no message passes through goes without.
let unoptimised = strict + [.unsafeFlags(["-Onone"], .when(configuration: .release))]

// Each batch would also expand the test macros anew, which doubles the time.
let testing = unoptimised + [.unsafeFlags(oneJob)]

// One list for each folder of Sources. `ops/imports` checks the direction of imports between them.
let system: [Target] = [
    .target(name: "CChecksum", path: "Sources/Base/System/CChecksum", linkerSettings: [.linkedLibrary("m")]),
    .target(name: "CCrash", path: "Sources/Base/System/CCrash"),
    .target(name: "CEmbeddedFiles", path: "Sources/Base/System/CEmbeddedFiles"),
    .target(name: "CJemalloc", path: "Sources/Base/System/CJemalloc", linkerSettings: [.linkedLibrary("jemalloc")]),
    .target(name: "CLinux", path: "Sources/Base/System/CLinux"),
    .target(
        name: "CMicroHTTPD", path: "Sources/Base/System/CMicroHTTPD",
        linkerSettings: [.linkedLibrary("microhttpd"), .linkedLibrary("gnutls")]),
    .target(name: "CReplyTables", path: "Sources/Base/System/CReplyTables"),
    .systemLibrary(name: "CByteScan", path: "Sources/Base/System/CByteScan"),
    .systemLibrary(
        name: "CTLS", path: "Sources/Base/System/CTLS", pkgConfig: "libssl", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
        name: "CCrypto", path: "Sources/Base/System/CCrypto", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
        name: "CSASL", path: "Sources/Base/System/CSASL", pkgConfig: "libgsasl", providers: [.apt(["libgsasl-dev"])]),
    .systemLibrary(
        name: "CCurl", path: "Sources/Base/System/CCurl", pkgConfig: "libcurl",
        providers: [.apt(["libcurl4-openssl-dev"])]),
    // Its pkg-config file requires packages that only a static library needs.
    .systemLibrary(name: "CUnbound", path: "Sources/Base/System/CUnbound", providers: [.apt(["libunbound-dev"])]),
    .systemLibrary(
        name: "CSQLite", path: "Sources/Base/System/CSQLite", pkgConfig: "sqlite3",
        providers: [.apt(["libsqlite3-dev"])]),
    .systemLibrary(
        name: "CZlib", path: "Sources/Base/System/CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
    .systemLibrary(name: "CArchive", path: "Sources/Base/System/CArchive", providers: [.apt(["libarchive-dev"])]),
    .systemLibrary(name: "CExpat", path: "Sources/Base/System/CExpat", providers: [.apt(["libexpat1-dev"])]),
    .systemLibrary(name: "CIDN2", path: "Sources/Base/System/CIDN2", providers: [.apt(["libidn2-dev"])]),
]

let base: [Target] = [
    .target(
        name: "Primitives", dependencies: ["CChecksum", "CCrypto"], path: "Sources/Base/Primitives",
        swiftSettings: strict),
    .target(
        name: "Crashes", dependencies: ["Primitives", "CCrash"], path: "Sources/Base/Crashes", swiftSettings: strict),
    .target(
        name: "Platform", dependencies: ["Primitives", "Crashes", "CLinux"], path: "Sources/Base/Platform",
        swiftSettings: strict),
    .target(
        name: "EventLoop", dependencies: ["Primitives", "Crashes", "CLinux", "CTLS", "CCrypto"],
        path: "Sources/Base/EventLoop", swiftSettings: strict),
    .target(
        name: "DNS", dependencies: ["Primitives", "EventLoop", "CUnbound"], path: "Sources/Base/DNS",
        swiftSettings: strict),
    .target(name: "Compression", dependencies: ["CZlib"], path: "Sources/Base/Compression", swiftSettings: strict),
    .target(
        name: "HTTP",
        dependencies: [
            "Primitives", "Crashes", "Platform", "EventLoop", "CMicroHTTPD", "CCurl", "CTLS", "Compression",
        ],
        path: "Sources/Base/HTTP", swiftSettings: strict),
    .target(
        name: "SQLiteDatabase", dependencies: ["Primitives", "CSQLite"], path: "Sources/Base/SQLiteDatabase",
        swiftSettings: strict),
    .target(
        name: "Authentication", dependencies: ["Primitives", "CSASL", "CCrypto"], path: "Sources/Base/Authentication",
        swiftSettings: strict),
]

let formats: [Target] = [
    .target(
        name: "SMTP", dependencies: ["Primitives", "CByteScan", "CCrypto", "CIDN2"], path: "Sources/Formats/SMTP",
        swiftSettings: strict),
    .target(
        name: "Journal", dependencies: ["Primitives", "CByteScan"], path: "Sources/Formats/Journal",
        swiftSettings: strict),
    .target(
        name: "MailEvents", dependencies: ["Primitives", "Crashes", "SMTP", "Journal", "CCrypto"],
        path: "Sources/Formats/MailEvents", swiftSettings: strict),
    .target(
        name: "Tracking", dependencies: ["Primitives", "SMTP", "CCrypto"], path: "Sources/Formats/Tracking",
        swiftSettings: strict),
    .target(name: "Templates", dependencies: ["Primitives"], path: "Sources/Formats/Templates", swiftSettings: strict),
    .target(
        name: "Contacts", dependencies: ["Primitives", "SMTP"], path: "Sources/Formats/Contacts", swiftSettings: strict),
    .target(
        name: "Feedback", dependencies: ["Primitives", "SMTP", "CCrypto"], path: "Sources/Formats/Feedback",
        swiftSettings: strict),
    .target(name: "IMAP", dependencies: ["Primitives", "SMTP"], path: "Sources/Formats/IMAP", swiftSettings: strict),
    .target(
        name: "MailAPI",
        dependencies: ["Primitives", "SMTP", "MailEvents", "Tracking", "Templates", "CByteScan", "CEmbeddedFiles"],
        path: "Sources/Formats/MailAPI", exclude: ["openapi.json"], swiftSettings: strict),
]

let queue: [Target] = [
    .target(
        name: "Cluster", dependencies: ["Primitives", "Journal"], path: "Sources/Queue/Cluster", swiftSettings: strict),
    .target(
        name: "Routing", dependencies: ["Primitives", "SMTP", "CReplyTables"], path: "Sources/Queue/Routing",
        exclude: ["Replies/reply-rules.tsv", "Replies/reply-words.tsv", "Replies/providers.tsv"], swiftSettings: strict),
    .target(
        name: "Node", dependencies: ["Primitives", "Crashes", "SMTP", "Journal", "Cluster", "Routing", "CCrypto"],
        path: "Sources/Queue/Node", swiftSettings: strict),
    .target(
        name: "ClusterStatus", dependencies: ["Primitives", "Cluster", "Node"], path: "Sources/Queue/ClusterStatus",
        swiftSettings: strict),
]

let simulation: [Target] = [
    .target(
        name: "Simulator",
        dependencies: ["Primitives", "Crashes", "SMTP", "Journal", "Cluster", "Routing", "Node", "ClusterStatus"],
        path: "Sources/Simulation/Simulator", swiftSettings: strict),
    .executableTarget(
        name: "simulate", dependencies: ["Simulator", "Cluster", "Primitives", "CJemalloc"],
        path: "Sources/Simulation/simulate", swiftSettings: strict),
]

let service: [Target] = [
    .target(
        name: "Store", dependencies: ["Primitives", "Platform", "SQLiteDatabase"],
        path: "Sources/Service/Storage/Store",
        swiftSettings: strict),
    .target(
        name: "MailHistory",
        dependencies: ["Primitives", "SMTP", "Journal", "Routing", "Platform", "SQLiteDatabase", "Store"],
        path: "Sources/Service/History/MailHistory", swiftSettings: strict),
    .target(
        name: "Coordination", dependencies: ["Primitives", "Store", "MailHistory"],
        path: "Sources/Service/Storage/Coordination", swiftSettings: strict),
    .target(
        name: "Configuration",
        dependencies: [
            "Primitives", "SMTP", "Routing", "Authentication", "Feedback", "MailHistory", "Platform", "EventLoop",
            "DNS", "HTTP", "Cluster",
        ], path: "Sources/Service/Configuration", swiftSettings: unoptimised),
    .target(
        name: "Logging",
        dependencies: ["Primitives", "SMTP", "Cluster", "Node", "Platform", "EventLoop", "Configuration"],
        path: "Sources/Service/Monitoring/Logging", swiftSettings: strict),

    // Accepting mail. These targets reach the node only through `NodeGateway`: they must not depend on Relay or Admin.
    .target(
        name: "Submission",
        dependencies: [
            "Primitives", "Crashes", "SMTP", "Journal", "Cluster", "Routing", "Node", "Authentication", "Platform",
            "EventLoop", "Configuration", "Logging", "Tracking", "CLinux",
        ], path: "Sources/Service/Accepting/Submission", swiftSettings: strict),
    .target(
        name: "SMTPServer",
        dependencies: [
            "Primitives", "Crashes", "SMTP", "Node", "Authentication", "Platform", "EventLoop", "Configuration",
            "Logging", "Submission", "Routing",
        ], path: "Sources/Service/Accepting/SMTPServer", swiftSettings: strict),
    .target(
        name: "SendingAPI",
        dependencies: [
            "Primitives", "Crashes", "SMTP", "Node", "MailAPI", "MailHistory", "Platform", "EventLoop", "HTTP",
            "Configuration", "Logging", "Submission", "Journal", "Tracking", "Templates", "MailEvents", "Store",
        ], path: "Sources/Service/Accepting/SendingAPI", swiftSettings: strict),

    // What a node keeps beside its queue. `Relay` runs these targets; they reach it only through their gateway protocols.
    .target(
        name: "DataDirectory",
        dependencies: [
            "CLinux", "Primitives", "Platform", "EventLoop", "SQLiteDatabase", "SMTP", "Journal", "Cluster", "Store",
            "Logging",
        ], path: "Sources/Service/Storage/DataDirectory", swiftSettings: strict),
    .target(
        name: "Suppressions",
        dependencies: ["Primitives", "EventLoop", "SQLiteDatabase", "Cluster", "Node", "Store", "MailHistory"],
        path: "Sources/Service/Storage/Suppressions", swiftSettings: strict),
    .target(
        name: "EventStore",
        dependencies: [
            "Primitives", "Crashes", "MailEvents", "MailHistory", "Platform", "EventLoop", "HTTP", "SQLiteDatabase",
            "Store", "SMTP", "Journal", "Tracking", "Routing", "Node", "Logging", "DataDirectory",
        ], path: "Sources/Service/Events/EventStore", swiftSettings: strict),
    .target(
        name: "HistoryRecording",
        dependencies: [
            "CLinux", "Primitives", "Crashes", "Platform", "EventLoop", "Journal", "Routing", "Node", "MailHistory",
            "Configuration", "Logging", "DataDirectory", "EventStore",
        ], path: "Sources/Service/History/HistoryRecording", swiftSettings: strict),
    .target(
        name: "FeedbackRecording",
        dependencies: [
            "Primitives", "Crashes", "Platform", "EventLoop", "SQLiteDatabase", "SMTP", "Journal", "MailEvents",
            "Feedback", "Cluster", "Routing", "Node", "MailHistory", "Configuration", "Logging", "Submission",
            "DataDirectory", "Suppressions", "EventStore", "HistoryRecording",
        ], path: "Sources/Service/Feedback/FeedbackRecording", swiftSettings: strict),
    .target(
        name: "Migration",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "SQLiteDatabase", "MailEvents", "Feedback", "Cluster", "Routing",
            "Node", "Store", "MailHistory", "Configuration", "Logging", "DataDirectory", "FeedbackRecording",
        ], path: "Sources/Service/Storage/Migration", swiftSettings: strict),

    .target(
        name: "Relay",
        dependencies: [
            "Primitives", "Crashes", "SMTP", "Journal", "Cluster", "Routing", "Node", "Authentication", "Feedback",
            "MailHistory", "Platform", "EventLoop", "DNS", "HTTP", "Configuration", "Logging", "Submission",
            "SMTPServer", "SQLiteDatabase", "Store", "MailEvents", "EventStore", "Tracking", "CCrash", "Coordination",
            "DataDirectory", "Suppressions", "HistoryRecording", "FeedbackRecording", "Migration",
        ], path: "Sources/Service/Relay", swiftSettings: strict),

    // The features, as services that both HTTP APIs call.
    .target(
        name: "NodeServices",
        dependencies: [
            "Primitives", "Crashes", "Platform", "EventLoop", "HTTP", "SQLiteDatabase", "SMTP", "MailAPI", "Cluster",
            "Node", "Store", "MailHistory", "Logging", "Submission", "SMTPServer", "SendingAPI", "Relay",
            "Configuration", "Coordination", "DataDirectory", "HistoryRecording", "FeedbackRecording",
        ], path: "Sources/Service/NodeServices", swiftSettings: strict),
    .target(
        name: "QueueControl",
        dependencies: [
            "Primitives", "SMTP", "HTTP", "SQLiteDatabase", "MailHistory", "Cluster", "Node", "Submission", "Relay",
            "NodeServices", "MailAPI", "Configuration", "Routing", "Journal", "EventLoop", "Suppressions",
            "HistoryRecording",
        ], path: "Sources/Service/Management/QueueControl", swiftSettings: strict),
    .target(
        name: "ClusterHistory",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "SQLiteDatabase", "Store", "SMTP", "MailHistory", "Logging",
            "Node", "Relay", "NodeServices", "Submission", "Suppressions", "HistoryRecording",
        ], path: "Sources/Service/History/ClusterHistory", swiftSettings: strict),
    .target(
        name: "Campaigns",
        dependencies: [
            "Primitives", "Crashes", "Platform", "EventLoop", "HTTP", "SQLiteDatabase", "Journal", "MailEvents",
            "Templates", "Contacts", "MailAPI", "Node", "Store", "MailHistory", "Submission",
            "SendingAPI", "Relay", "NodeServices", "ClusterHistory", "Configuration", "Coordination", "QueueControl",
            "Suppressions",
        ], path: "Sources/Service/Campaigns", swiftSettings: strict),
    .target(
        name: "EventAPI",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "SQLiteDatabase", "SMTP", "MailEvents", "Tracking",
            "Cluster", "Node", "MailHistory", "Configuration", "EventStore", "Relay", "NodeServices", "ClusterHistory",
            "Campaigns", "Suppressions",
        ], path: "Sources/Service/Events/EventAPI", swiftSettings: strict),
    .target(
        name: "FeedbackAPI",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "Feedback", "Routing", "Configuration", "Logging",
            "FeedbackRecording", "NodeServices",
        ], path: "Sources/Service/Feedback/FeedbackAPI", swiftSettings: strict),
    .target(
        name: "Accounts",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "DNS", "HTTP", "SQLiteDatabase", "Authentication", "SMTP",
            "MailEvents", "Templates", "MailAPI", "Cluster", "Routing", "Node", "MailHistory", "Configuration",
            "Submission", "SendingAPI", "Relay", "NodeServices", "QueueControl", "ClusterHistory", "Campaigns",
            "EventAPI",
            "Store",
        ], path: "Sources/Service/Management/Accounts", swiftSettings: strict),
    .target(
        name: "Backup",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "SQLiteDatabase", "SMTP", "Journal", "Cluster", "Routing",
            "Node", "MailHistory", "Logging", "Submission", "NodeServices", "QueueControl", "ClusterHistory",
            "Store", "DataDirectory", "Suppressions",
        ], path: "Sources/Service/Management/Backup", swiftSettings: strict),
    .target(
        name: "Alerts",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "SMTP", "MailAPI", "MailEvents", "Cluster", "Node",
            "Configuration", "EventStore", "Submission", "NodeServices", "ClusterStatus",
        ], path: "Sources/Service/Monitoring/Alerts", swiftSettings: unoptimised),
    .target(
        name: "Mailboxes",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "Authentication", "SMTP", "IMAP", "Cluster", "Routing", "Node",
            "Configuration", "Logging", "Submission", "Relay", "NodeServices", "MailHistory", "ClusterHistory",
            "FeedbackRecording",
        ], path: "Sources/Service/Feedback/Mailboxes", swiftSettings: unoptimised),
    .target(
        name: "Canaries",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "SMTP", "Feedback", "MailAPI", "Cluster", "Routing", "Node",
            "Configuration", "Logging", "Submission", "Relay", "NodeServices", "Mailboxes", "FeedbackRecording",
        ], path: "Sources/Service/Monitoring/Canaries", swiftSettings: unoptimised),
    .target(
        name: "AdminTypes",
        dependencies: [
            "Primitives", "SMTP", "Routing", "Node", "MailHistory", "Configuration", "Backup", "ClusterStatus", "HTTP",
            "MailAPI", "NodeServices", "QueueControl",
        ], path: "Sources/Service/Management/AdminTypes", swiftSettings: unoptimised),
    .target(
        name: "SenderDomains", dependencies: ["Primitives", "EventLoop", "DNS", "SMTP", "Relay", "AdminTypes"],
        path: "Sources/Service/Monitoring/SenderDomains", swiftSettings: unoptimised),
    .target(
        name: "Admin",
        dependencies: [
            "CEmbeddedFiles", "Primitives", "Crashes", "Platform", "EventLoop", "HTTP", "SMTP", "Cluster", "Routing",
            "Node", "MailHistory", "Configuration", "Submission", "SendingAPI", "Relay", "NodeServices", "QueueControl",
            "ClusterHistory", "Campaigns", "EventAPI", "Accounts", "Backup", "ClusterStatus", "Alerts", "AdminTypes",
            "MailAPI", "EventStore", "DNS", "SenderDomains", "Mailboxes", "Canaries", "Logging", "HistoryRecording",
        ], path: "Sources/Service/Management/Admin", exclude: ["Dashboard/Web"], swiftSettings: strict),
]

let programs: [Target] = [
    .target(
        name: "PostfixImport", dependencies: ["Primitives", "SMTP", "Routing", "Configuration"],
        path: "Sources/Program/PostfixImport", swiftSettings: unoptimised),
    .target(
        name: "CommandSupport", dependencies: ["Primitives"], path: "Sources/Program/CommandSupport",
        swiftSettings: strict),
    .target(
        name: "ListFiles",
        dependencies: ["Primitives", "SMTP", "Contacts", "CommandSupport", "Compression", "CArchive", "CExpat"],
        path: "Sources/Program/ListFiles", swiftSettings: strict),
    .target(
        name: "LoadGenerator", dependencies: ["Primitives", "EventLoop", "CommandSupport", "CLinux"],
        path: "Sources/Program/LoadGenerator", swiftSettings: strict),
    .target(
        name: "Sendmail",
        dependencies: ["Primitives", "SMTP", "Platform", "EventLoop", "Configuration", "CommandSupport", "CLinux"],
        path: "Sources/Program/Sendmail", swiftSettings: strict),
    // Code that loops over bulk data belongs in the targets above.
    .target(
        name: "Commands",
        dependencies: [
            "Primitives", "SMTP", "Cluster", "Node", "Routing", "Authentication", "Platform", "EventLoop",
            "DNS", "HTTP", "Configuration", "Logging", "Relay", "CEmbeddedFiles", "MailHistory", "SQLiteDatabase",
            "Submission", "Templates", "PostfixImport", "MailAPI", "MailEvents", "Contacts",
            "CommandSupport", "ListFiles", "LoadGenerator", "Sendmail", "NodeServices", "QueueControl",
            "ClusterHistory", "Campaigns", "EventAPI", "Accounts", "Backup", "ClusterStatus", "Alerts", "AdminTypes",
            "SenderDomains", "Canaries", "DataDirectory", "Migration", "FeedbackAPI",
        ], path: "Sources/Program/Commands", swiftSettings: unoptimised),
    .executableTarget(
        name: "baton",
        dependencies: [
            "Primitives", "Platform", "EventLoop", "HTTP", "Configuration", "Logging", "SendingAPI", "Relay",
            "EventAPI", "ClusterStatus", "Admin", "CommandSupport", "Commands", "CJemalloc", "DataDirectory",
            "FeedbackAPI",
        ], path: "Sources/Program/baton", swiftSettings: unoptimised),
]

let testTargets: [Target] = [
    // The fuzz targets, which `ops/fuzz` runs under libFuzzer and FuzzingTests on the inputs that it found.
    .target(
        name: "Fuzzing",
        dependencies: [
            "MailAPI", "Configuration", "Store", "Node", "Cluster", "Journal", "SMTP", "Primitives", "MailHistory",
            "Routing", "MailEvents", "Tracking", "Authentication", "Templates", "PostfixImport", "Contacts",
            "ListFiles", "IMAP", "Coordination", "FeedbackRecording",
        ],
        path: "Tests/Fuzzing", exclude: ["Corpora", "words.txt"], swiftSettings: strict),
    .target(name: "TestSupport", dependencies: ["Routing"], path: "Tests/TestSupport", swiftSettings: unoptimised),
    .testTarget(
        name: "FuzzingTests",
        dependencies: [
            "Fuzzing", "Primitives", "SMTP", "Tracking", "Templates", "MailAPI", "Node", "Configuration", "TestSupport",
        ],
        swiftSettings: testing),
    .testTarget(name: "PrimitivesTests", dependencies: ["Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(name: "SMTPTests", dependencies: ["SMTP", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(name: "JournalTests", dependencies: ["Journal", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "ClusterTests", dependencies: ["Cluster", "Journal", "Primitives", "TestSupport"], swiftSettings: testing),
    // The tests read the replies from files: as arrays in the code they took half a minute to compile.
    .testTarget(
        name: "RoutingTests", dependencies: ["Routing", "SMTP", "Primitives", "TestSupport"],
        exclude: ["replies", "more-replies", "fresh-replies", "written-replies"].map { "Replies/\($0).tsv" },
        swiftSettings: testing),
    .testTarget(
        name: "NodeTests",
        dependencies: [
            "Crashes", "Node", "ClusterStatus", "Routing", "Cluster", "Journal", "SMTP", "Primitives", "TestSupport",
        ], swiftSettings: testing),
    .testTarget(
        name: "SimulatorTests",
        dependencies: [
            "Simulator", "Node", "ClusterStatus", "Primitives", "Cluster", "Routing", "SMTP", "TestSupport",
        ],
        swiftSettings: testing),
    .testTarget(
        name: "AuthenticationTests", dependencies: ["Authentication", "Primitives", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "MailAPITests", dependencies: ["MailAPI", "Templates", "Primitives", "TestSupport"], exclude: ["Samples"],
        swiftSettings: testing),
    .testTarget(
        name: "PostfixImportTests", dependencies: ["PostfixImport", "Routing", "Primitives", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "ContactsTests", dependencies: ["Contacts", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "TrackingTests", dependencies: ["Tracking", "SMTP", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "MailEventsTests", dependencies: ["MailEvents", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "MailHistoryTests", dependencies: ["MailHistory", "Journal", "Routing", "Primitives", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "StoreTests", dependencies: ["Store", "SQLiteDatabase", "Primitives", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "CoordinationTests", dependencies: ["Coordination", "MailHistory", "Store", "Primitives", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "FeedbackTests", dependencies: ["Feedback", "SMTP", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "EventLoopTests", dependencies: ["EventLoop", "Primitives", "Crashes", "CLinux", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "DNSTests", dependencies: ["DNS", "EventLoop", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "CanaryTests",
        dependencies: ["Canaries", "IMAP", "Configuration", "Relay", "Node", "SMTP", "Primitives", "TestSupport"],
        swiftSettings: testing),
    .testTarget(
        name: "RelayTests",
        dependencies: [
            "Relay", "Authentication", "Cluster", "Configuration", "Crashes", "DNS", "EventLoop", "EventStore",
            "Feedback", "HTTP", "Journal", "Logging", "MailEvents", "MailHistory", "Node", "Platform", "Primitives",
            "Routing", "SMTP", "SMTPServer", "SQLiteDatabase", "Store", "Submission", "TestSupport", "DataDirectory",
            "HistoryRecording", "FeedbackRecording", "Migration",
        ], swiftSettings: testing),
    .testTarget(name: "HTTPTests", dependencies: ["HTTP", "Primitives", "TestSupport"], swiftSettings: testing),
    .testTarget(
        name: "AdminTests",
        dependencies: [
            "Crashes", "Cluster", "Feedback", "Relay", "Node", "EventLoop", "Primitives", "NodeServices",
            "QueueControl", "ClusterStatus", "Alerts", "AdminTypes", "Admin", "MailHistory", "Configuration",
            "EventStore", "HTTP", "Logging", "Routing", "SMTP", "Store", "Submission", "TestSupport", "DataDirectory",
            "Suppressions", "HistoryRecording", "FeedbackAPI",
        ], swiftSettings: testing),
    .testTarget(
        name: "BatonTests",
        dependencies: [
            "baton", "Commands", "CommandSupport", "ListFiles", "LoadGenerator", "Sendmail", "DNS", "EventLoop", "HTTP",
            "Relay", "SMTP", "Primitives", "QueueControl", "Backup", "ClusterStatus", "AdminTypes", "Admin",
            "SenderDomains", "Feedback", "Configuration", "Node", "NodeServices", "TestSupport",
        ], swiftSettings: testing),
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
