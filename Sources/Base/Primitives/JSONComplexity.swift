/// Counts the values and the nesting depth of JSON without parsing it. Callers check both before decoding JSON of unknown
/// structure, which is expensive: `JSONDecoder` throws several errors per value, each with the whole path to that value.
package struct JSONComplexity {
    /// The number of JSON values, including nested ones. It is an overestimate: each empty list or object counts twice.
    package private(set) var valueCount = 1
    package private(set) var depth = 0

    package init(of json: [UInt8]) {
        var (level, isInString, isEscaped) = (0, false, false)
        for byte in json {
            switch byte {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\""): isInString.toggle()
            case _ where isInString: isEscaped = byte == UInt8(ascii: "\\")
            case UInt8(ascii: "["), UInt8(ascii: "{"):
                (level, valueCount) = (level + 1, valueCount + 1)
                depth = max(depth, level)
            case UInt8(ascii: "]"), UInt8(ascii: "}"): level -= 1
            case UInt8(ascii: ","): valueCount += 1
            default: break
            }
        }
    }
}
