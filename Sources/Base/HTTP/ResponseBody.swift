internal import CMicroHTTPD

/// Keeps a body alive while libmicrohttpd sends it.
private final class RetainedBody {
    let bytes: [UInt8]

    init(_ bytes: [UInt8]) { self.bytes = bytes }
}

/// Makes libmicrohttpd's response for a body; nil without memory. A large body is read in blocks instead of being copied.
func makeLibraryResponse(_ body: [UInt8]) -> OpaquePointer? {
    let blockSize = 256 << 10
    guard body.count > blockSize else {
        // The library only reads the buffer, to copy it.
        return body.withUnsafeBytes {
            MHD_create_response_from_buffer($0.count, .init(mutating: $0.baseAddress), .RESPMEM_MUST_COPY)
        }
    }
    // The response owns this reference, and releases it in its second callback.
    let retained = Unmanaged.passRetained(RetainedBody(body))
    let response = MHD_create_response_from_callback(
        UInt64(body.count), blockSize,
        { context, position, buffer, capacity in
            guard let context else { return -1 }
            let rest = Unmanaged<RetainedBody>.fromOpaque(context).takeUnretainedValue().bytes.dropFirst(Int(position))
            return rest.copyBytes(to: UnsafeMutableRawBufferPointer(start: buffer, count: capacity))
        }, retained.toOpaque(), { context in context.map { Unmanaged<RetainedBody>.fromOpaque($0).release() } })
    if response == nil { retained.release() }
    return response
}

extension ArraySlice<UInt8> {
    /// Copies as many bytes as fit, and returns their number.
    fileprivate func copyBytes(to buffer: UnsafeMutableRawBufferPointer) -> Int {
        prefix(buffer.count).withUnsafeBytes {
            buffer.copyMemory(from: $0)
            return $0.count
        }
    }
}
