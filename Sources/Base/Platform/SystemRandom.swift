/// 64 bits from the system's cryptographic random generator.
package func randomBits() -> UInt64 { .random(in: .min ... .max) }

package func randomBytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in .random(in: .min ... .max) } }
