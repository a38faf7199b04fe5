internal import Glibc

/// This machine's host name, with `.localdomain` appended if it has no domain.
package func ownHostName() -> String {
    var buffer = [CChar](repeating: 0, count: 256)
    gethostname(&buffer, buffer.count - 1)
    let name = String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    return name.contains(".") ? name : name + ".localdomain"
}
