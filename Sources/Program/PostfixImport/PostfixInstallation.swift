/// Access to one Postfix configuration directory. The conversion does no I/O of its own.
package protocol PostfixInstallation {
    /// Runs `postconf` or `postmap` for this directory; throws if it fails.
    func run(_ program: String, _ arguments: [String]) throws(ImportFailure) -> (output: String, warnings: String)
    func read(_ path: String) throws(ImportFailure) -> [UInt8]
    /// The actual path of a file that main.cf names, which differs if the directory is a copy.
    func locate(_ path: String) -> String
    /// The final addresses of each name in an aliases(5) file, and what had to be skipped.
    func aliases(in path: String, domain: String) throws(ImportFailure) -> (
        targets: [String: [String]], problems: [String]
    )
    /// False for a copy, which may come from a machine with other network interfaces.
    var belongsToThisMachine: Bool { get }
    var hasIPv6: Bool { get }
}

package struct ImportFailure: Error {
    package var text: String
    package init(_ text: String) { self.text = text }
}
