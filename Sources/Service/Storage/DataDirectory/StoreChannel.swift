package import Store

/// Identifies a store in the first byte of a replication message. Each store's directory is named after its case.
package enum StoreChannel: UInt8, CaseIterable {
    case store, events, audit, requests

    /// A transaction writes about ten pages, however little it changes. The stores with many small transactions have small pages.
    private var pageSize: Int { self == .events || self == .requests ? 1024 : 4096 }

    package func makeStore(in dataPath: String, peers: Set<String>, _ environment: Store.Environment) -> Store {
        Store(
            directory: "\(dataPath)/\(self)", peers: peers, usesSecureDelete: true, pageSize: pageSize,
            completeness: self == .store ? CompletenessMark(of: "\(self)", in: dataPath) : nil, environment)
    }
}
