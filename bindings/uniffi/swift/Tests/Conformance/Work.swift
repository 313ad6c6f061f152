import Distkv
import Foundation

private actor Records {
    private(set) var all: [String] = []

    /// Returns their new number.
    func add(_ record: String) -> Int {
        all.append(record)
        return all.count
    }
}

extension Client {
    /// A script's `work`, which gives the sorted records of its handler.
    func working(_ with: inout Arguments) throws -> Call {
        let (names, runs) = (try with.need("queues", with.texts("queues")), try with.need("runs", with.int("runs")))
        let (concurrency, most) = (try with.int("concurrency"), try with.int("max_attempts"))
        let (backoff, longest) = (try with.time("backoff_ms"), try with.time("max_backoff_ms"))
        let (limit, stopTimeout) = (try with.time("time_limit_ms"), try with.time("stop_timeout_ms"))
        let ttl = try with.time("ttl_ms")
        return {
            let (records, stop) = (Records(), WorkerStop())
            try await self.work(
                names, concurrency: concurrency, ttl: ttl, maxAttempts: most, backoff: backoff, maxBackoff: longest,
                timeLimit: limit, stopTimeout: stopTimeout, stop: stop
            ) { job in
                let queue = String(decoding: job.queue, as: UTF8.self)
                let value = String(decoding: job.value, as: UTF8.self)
                if await records.add("\(queue) \(value) \(job.attempts)") == runs { stop.request() }
                switch (value, job.attempts) {
                case ("fail", _), ("flaky", 1): throw Problem("boom")
                case ("ack", _): try await self.transact { try $0.ack(job) }
                case ("hang", _): try await Task.sleep(for: .seconds(3600))
                default: break
                }
            }
            return .result(await records.all.sorted())
        }
    }
}
