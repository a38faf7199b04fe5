internal import Configuration
internal import Glibc
internal import SMTP
internal import SenderDomains

let dkimCommands = [
    CommandSpec(
        ["dkim", "keygen"], "generates a DKIM key and prints the DNS record to publish",
        options: [
            OptionSpec("domain", "DOMAIN", "the signing domain, as in the From addresses"),
            OptionSpec("selector", "NAME", "the DKIM selector; use a new one for each key"),
            OptionSpec("type", "rsa", "rsa (2048 bits), or ed25519 as a second key (not all receivers support it)"),
            OptionSpec("out", "FILE", "the file for the private key; an existing file is never overwritten"),
            OptionSpec("json", nil, "prints JSON: {record, text, keyFile, type}"),
        ],
        examples: ["baton dkim keygen --domain example.net --selector baton1 --out baton1.example.net.key"], run: keygen
    )
]

private func keygen(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    func needed(_ name: String, _ example: String) throws -> String {
        guard let text = arguments.text(name), !text.isEmpty else {
            throw UsageError("--\(name) is missing; for example: --\(name) \(example)")
        }
        return text
    }
    let domain = try needed("domain", "example.net").lowercased()
    let selector = try needed("selector", "baton1")
    let file = try needed("out", "\(selector).\(domain).key")
    for (name, text) in [("domain", domain), ("selector", selector)] where !isDomainName(text) {
        throw UsageError("--\(name): expected letters, digits, hyphens and dots, got \(text)")
    }
    let type = arguments.text("type") ?? "rsa"
    guard let kind = SigningKey.Kind(rawValue: type) else {
        throw UsageError("--type: expected rsa or ed25519, got \(type)")
    }
    guard let key = SigningKey.generate(kind) else { throw CommandFailure("OpenSSL could not generate an \(type) key") }
    try writeSecret(key.pem, to: file)
    let record = ZoneRecord(
        name: DomainKey(domain: domain, selector: selector, key: key).recordName, value: KeyRecord(key).text)
    if arguments.has("json") {
        let answer = KeygenAnswer(record: record.name, text: record.value, keyFile: file, type: kind.rawValue)
        Output.write(try JSONText.bytes(answer))
        return 0
    }
    Output.write(
        """
        The private key is in \(file). Publish this DNS record with the public key:

        \(record.instructions)
        Then add to the configuration of every node:
          dkim: [{ domain: "\(domain)", selector: "\(selector)", keyFile: "\(file)" }],

        """)
    return 0
}

private struct KeygenAnswer: Codable {
    var record: String
    var text: String
    var keyFile: String
    var type: String
}

/// Creates the key file, readable only by its owner. Never overwrites a file, because a lost key cannot be recovered.
private func writeSecret(_ bytes: [UInt8], to path: String) throws(CommandFailure) {
    let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else {
        let reason =
            errno == EEXIST ? "the file already exists; choose another --out" : String(cString: strerror(errno))
        throw CommandFailure("\(path): \(reason)")
    }
    defer { close(descriptor) }
    guard write(descriptor, bytes, bytes.count) == bytes.count, fsync(descriptor) == 0 else {
        let reason = String(cString: strerror(errno))
        unlink(path)
        throw CommandFailure("\(path): \(reason)")
    }
}
