internal import Glibc

/// This machine's host name, with `.localdomain` appended if it has no domain.
package func ownHostName() -> String {
    let name = kernelHostName()
    return name.contains(".") ? name : name + ".localdomain"
}

/// This machine's canonical name, as `hostname -f` gives it; `ownHostName()` if the resolver knows no qualified one.
package func fullHostName() -> String {
    var hints = addrinfo()
    hints.ai_flags = AI_CANONNAME
    // `getaddrinfo` allocates the list, which is freed below.
    var found: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(kernelHostName(), nil, &hints, &found) == 0 else { return ownHostName() }
    defer { freeaddrinfo(found) }
    let name = found?.pointee.ai_canonname.map { String(cString: $0) } ?? ""
    return name.contains(".") && !name.hasPrefix("localhost.") ? name : ownHostName()
}

/// Whether a domain, in lower case, is one of this machine's names. Only a name that could be its canonical one costs a lookup.
package func isOwnHostName(_ domain: String) -> Bool {
    let name = ownHostName().lowercased()
    let short = String(name.prefix { $0 != "." })
    return domain == name || domain == short || domain.hasPrefix(short + ".") && domain == fullHostName().lowercased()
}

private func kernelHostName() -> String {
    var buffer = [CChar](repeating: 0, count: 256)
    gethostname(&buffer, buffer.count - 1)
    return String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
