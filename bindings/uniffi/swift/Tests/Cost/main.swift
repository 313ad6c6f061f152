import Distkv
import Foundation

/// Measures what a call costs, one after the other, over a node in this process: the times in nanoseconds.
func measure() async throws -> [String: Double] {
    let node = try await Node.start()
    defer { try? node.syncClose() }
    let db = try node.client()
    let value = Data(count: 256)
    return [
        "put": try await cpu { try await db.put("key", value) },
        "transaction": try await cpu {
            try await db.transact { tx in
                _ = try await tx.get("key")
                try tx.put("key", value)
            }
        },
        "get lease": try await median(of: 40) { _ = try await db.get("key", consistency: .lease) },
        "get linearizable": try await median(of: 12) { _ = try await db.get("key") },
    ]
}

/// The process's CPU time for each call.
func cpu(_ call: () async throws -> Void) async throws -> Double {
    let (calls, began) = (10_000, clock())
    for _ in 0..<calls { try await call() }
    return Double(clock() - began) * 1e9 / Double(CLOCKS_PER_SEC) / Double(calls)
}

func median(of rounds: Int, _ call: () async throws -> Void) async throws -> Double {
    let calls = 2500
    var took: [Double] = []
    for _ in 0..<rounds {
        let began = DispatchTime.now().uptimeNanoseconds
        for _ in 0..<calls { try await call() }
        took.append(Double(DispatchTime.now().uptimeNanoseconds - began) / Double(calls))
    }
    return took.sorted()[rounds / 2]
}

print(String(decoding: try JSONEncoder().encode(try await measure()), as: UTF8.self))
