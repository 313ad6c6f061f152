internal import DistkvDirect
internal import DistkvFFI
import Foundation

extension Client {
    /// Reads a key past the generated code, which takes several times as long. `bindings/uniffi/src/direct/` says what each
    /// function does.
    func read(_ key: Data, _ consistency: Consistency, _ prefer: Prefer, _ timeout: Duration) async throws -> Entry? {
        var answer = distkv_direct_result()
        let number = Consistency.numbered.firstIndex(of: consistency) ?? 0
        let get = DirectCall(
            key.withUnsafeBytes {
                distkv_direct_get(
                    address, $0.baseAddress, Int64($0.count), timeout.milliseconds, Int64(number),
                    prefer == .nearest ? 1 : 0, &answer)
            })
        if answer.code < 0 { answer = await get.wait() }
        let bytes = try result(of: get, answer)
        guard answer.revision > 0 else { return nil }
        let read = Consistency.numbered[Int(answer.consistency)]
        return Entry(value: bytes, revision: Int(answer.revision), consistency: read)
    }

    /// The same for a put without a fence.
    func write(_ key: Data, _ value: Data, _ expiry: Expiry, _ options: CallOptions) async throws -> Int {
        try failIfCancelled()
        let numbers = [options.timeoutMs, options.ifRevision, expiry.ttlMs, expiry.lease]
        let flags = numbers.map { $0 != nil } + [options.ifAbsent, expiry.keepTtl]
        var given = distkv_direct_options(
            flags: flags.reversed().reduce(0) { $0 * 2 + ($1 ? 1 : 0) }, timeout_ms: numbers[0] ?? 0,
            if_revision: numbers[1] ?? 0, ttl_ms: numbers[2] ?? 0, lease: numbers[3] ?? 0)
        var answer = distkv_direct_result()
        let put = DirectCall(
            key.withUnsafeBytes { key in
                value.withUnsafeBytes { value in
                    distkv_direct_put(
                        address, key.baseAddress, Int64(key.count), value.baseAddress, Int64(value.count), &given, &answer)
                }
            })
        if answer.code < 0 { answer = await put.wait() }
        _ = try result(of: put, answer)
        return Int(answer.revision)
    }

    /// The bytes of an answer, unless it is an error.
    private func result(of call: DirectCall, _ answer: distkv_direct_result) throws -> Data {
        // The bytes are those of the call, which must not end before they are copied.
        let bytes = withExtendedLifetime((self, call)) {
            Data(buffer: UnsafeBufferPointer(start: answer.bytes, count: Int(answer.length)))
        }
        if answer.code == 0 { return bytes }
        throw DistkvError(
            code: answer.code, message: String(decoding: bytes, as: UTF8.self),
            revision: answer.revision < 0 ? nil : Int(answer.revision))
    }
}

/// Refuses a library whose functions are not those of `direct.h`, which uniffi does not compare: each would read the other's
/// memory wrongly.
func checkDirect(version: Int64 = distkv_direct_version()) throws {
    let expected = Int64(DISTKV_DIRECT_VERSION)
    guard version != expected else { return }
    throw DistkvError(
        kind: .unsupported,
        message: "the native library is of another build than this package direct=`\(version)` expected=`\(expected)`",
        retryable: false, maybeApplied: false, revision: nil)
}

/// A call that was begun; it ends with this.
private final class DirectCall: @unchecked Sendable {
    let pointer: OpaquePointer

    init(_ pointer: OpaquePointer) {
        self.pointer = pointer
    }

    deinit {
        distkv_direct_end(pointer)
    }

    /// Returns the answer, which a cancelled task has soon.
    func wait() async -> distkv_direct_result {
        await withTaskCancellationHandler {
            await withUnsafeContinuation { (waiting: UnsafeContinuation<Void, Never>) in
                let resume: @convention(c) (UInt64, Int8) -> Void = { context, _ in
                    unsafeBitCast(context, to: UnsafeContinuation<Void, Never>.self).resume()
                }
                distkv_direct_wait(pointer, resume, unsafeBitCast(waiting, to: UInt64.self))
            }
        } onCancel: {
            distkv_direct_cancel(pointer)
        }
        var answer = distkv_direct_result()
        distkv_direct_answer(pointer, &answer)
        return answer
    }
}

extension Consistency {
    /// In the order of their numbers.
    fileprivate static let numbered: [Consistency] = [.linearizable, .lease, .stale]
}
