/// Job queues. docs/reference/queues.md has their semantics.

#ifndef DISTKV_QUEUE_HPP
#define DISTKV_QUEUE_HPP

#include <chrono>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "batch.hpp"
#include "bytes.hpp"
#include "calls.hpp"
#include "error.hpp"
#include "future.hpp"
#include "job.hpp"
#include "options.hpp"
#include "settings.hpp"
#include "worker.hpp"

namespace distkv {

/// A handle to a named job queue; client::queue returns it. It can be copied, and must not be used after that client is
/// destroyed. Thread-safe.
class queue {
public:
    /// Borrows a client of the C interface.
    queue(const distkv_client *from, std::string named) noexcept : client_(from), name_(std::move(named)) {}

    const std::string &name() const noexcept { return name_; }

    /// Adds a job that becomes ready after a delay, and returns its id.
    result<std::string> put(slice value, std::chrono::milliseconds delay = {}, time_limit timeout = {}) const
    {
        return client_.enqueue(name_, value, delay, timeout);
    }
    future<std::string> put_async(slice value, std::chrono::milliseconds delay = {}, time_limit timeout = {}) const
    {
        return client_.enqueue_async(name_, value, delay, timeout);
    }

    /// Adds jobs atomically and in order, and returns their ids. The values are in braces, or any range.
    /// errc::too_large above 5,000 jobs or 16 MiB.
    template <class Values = std::initializer_list<slice>>
    result<std::vector<std::string>> put_many(const Values &values, std::chrono::milliseconds delay = {},
                                              time_limit timeout = {}) const
    {
        const auto &all = detail::kept(values);
        const std::vector<distkv_slice> slices = detail::to_slices(all);
        distkv_bytes *ids = nullptr;
        distkv_error *failure = detail::settings(timeout).call([&](const distkv_options *given) {
            return distkv_client_enqueue_many(client_.handle(), slice(name_), slices.data(), slices.size(),
                                              detail::to_ttl(delay), given, &ids);
        });
        return to_ids(failure, ids);
    }
    template <class Values = std::initializer_list<slice>>
    future<std::vector<std::string>> put_many_async(const Values &values, std::chrono::milliseconds delay = {},
                                                    time_limit timeout = {}) const
    {
        const auto &all = detail::kept(values);
        const std::vector<distkv_slice> slices = detail::to_slices(all);
        return detail::begin(timeout, take_ids, [&](const distkv_options *given) {
            return distkv_client_enqueue_many_async(client_.handle(), slice(name_), slices.data(), slices.size(),
                                                    detail::to_ttl(delay), given);
        });
    }

    /// Adds a job, unless the queue got one with the same key within that job's window. Returns the id of either, so the
    /// call can be repeated after errc::timeout.
    result<std::string> put_once(slice value, slice key, std::chrono::milliseconds window = std::chrono::minutes(10),
                                 std::chrono::milliseconds delay = {}, time_limit timeout = {}) const
    {
        return client_.enqueue_once(name_, value, key, window, delay, timeout);
    }
    future<std::string> put_once_async(slice value, slice key,
                                       std::chrono::milliseconds window = std::chrono::minutes(10),
                                       std::chrono::milliseconds delay = {}, time_limit timeout = {}) const
    {
        return client_.enqueue_once_async(name_, value, key, window, delay, timeout);
    }

    /// Calls `handler(const job &)` for each job, on `concurrency` threads that share the handler. It returns void or a
    /// result. An exception or a failed result fails the attempt, which is retried with backoff; otherwise the job is
    /// acknowledged, unless the handler has ended it.
    ///
    /// Blocks until a stop was requested and all handlers have returned, so a long handler should check job::is_lost.
    /// distkv_worker_run lists the errors.
    template <class Handler>
    result<void> work(Handler handler, const worker_options &options = {}, const worker_stop &stop = {}) const
    {
        return detail::job_runner::work(client_.handle(), {slice(name_)}, handler, options, stop);
    }

    /// Blocks until it has claimed the first ready job. Nothing if there was none within the options' `wait`.
    result<std::optional<job>> claim(const claim_options &options = {}) const { return claim_with(options, {}); }
    future<std::optional<job>> claim_async(const claim_options &options = {}) const
    {
        return claim_with_async(options, {});
    }

    /// The same, with another backoff, which applies if the job fails or is destroyed unfinished.
    result<std::optional<job>> claim_with(const claim_options &options, const backoff_options &delays) const
    {
        distkv_job *claimed = nullptr;
        distkv_error *failure = detail::settings(options, delays).call([&](const distkv_options *all) {
            return distkv_client_claim(client_.handle(), slice(name_), detail::to_ttl(options.ttl),
                                       detail::to_wait(options.wait), all, &claimed);
        });
        return if_claimed(failure, claimed);
    }
    future<std::optional<job>> claim_with_async(const claim_options &options, const backoff_options &delays) const
    {
        return detail::begin(detail::settings(options, delays), take_job, [&](const distkv_options *all) {
            return distkv_client_claim_async(client_.handle(), slice(name_), detail::to_ttl(options.ttl),
                                             detail::to_wait(options.wait), all);
        });
    }

    /// Counts the jobs. distkv_client_queue_stats_json describes the JSON.
    result<std::string> stats_json(time_limit timeout = {}) const
    {
        return client_.queue_stats_json(name_, timeout);
    }
    future<std::string> stats_json_async(time_limit timeout = {}) const
    {
        return client_.queue_stats_json_async(name_, timeout);
    }

    /// The oldest jobs of the dead-letter list. distkv_client_dead_jobs_json describes the JSON.
    result<std::string> dead_json(std::uint32_t limit = 100, time_limit timeout = {}) const
    {
        return client_.dead_jobs_json(name_, limit, timeout);
    }
    future<std::string> dead_json_async(std::uint32_t limit = 100, time_limit timeout = {}) const
    {
        return client_.dead_jobs_json_async(name_, limit, timeout);
    }

    /// Moves a dead job to the end of the queue, and resets its attempt count. Returns whether it was dead.
    result<bool> requeue(slice id, time_limit timeout = {}) const
    {
        return client_.requeue_job(name_, id, timeout);
    }
    future<bool> requeue_async(slice id, time_limit timeout = {}) const
    {
        return client_.requeue_job_async(name_, id, timeout);
    }

    /// Requeues all dead jobs, oldest first, and returns their number. It is not atomic.
    result<std::uint64_t> requeue_all(time_limit timeout = {}) const
    {
        return client_.requeue_dead_jobs(name_, timeout);
    }
    future<std::uint64_t> requeue_all_async(time_limit timeout = {}) const
    {
        return client_.requeue_dead_jobs_async(name_, timeout);
    }

    /// Deletes a job, whether it is ready, delayed, claimed or dead. Returns whether it existed.
    result<bool> erase(slice id, time_limit timeout = {}) const
    {
        return client_.erase_job(name_, id, timeout);
    }
    future<bool> erase_async(slice id, time_limit timeout = {}) const
    {
        return client_.erase_job_async(name_, id, timeout);
    }

private:
    /// Unlike a pointer to a distkv::client, it stays valid when that is moved.
    class borrowed_client : public detail::forwarded_methods<borrowed_client> {
    public:
        explicit borrowed_client(const distkv_client *from) noexcept : handle_(from) {}
        const distkv_client *handle() const noexcept { return handle_; }

    private:
        const distkv_client *handle_;
    };

    static result<std::optional<job>> if_claimed(distkv_error *failure, distkv_job *from)
    {
        return detail::outcome(failure, from != nullptr ? std::optional(job(from)) : std::nullopt);
    }
    static result<std::optional<job>> take_job(const distkv_future *from)
    {
        distkv_job *claimed = nullptr;
        distkv_error *failure = distkv_future_get_job(from, &claimed);
        return if_claimed(failure, claimed);
    }

    /// Takes over a JSON array of ids, which need no escapes.
    static result<std::vector<std::string>> to_ids(distkv_error *failure, distkv_bytes *json)
    {
        std::vector<std::string> ids;
        bool quoted = false;
        for (const char letter : detail::to_text(json)) {
            if (letter == '"') {
                quoted = !quoted;
                if (quoted) {
                    ids.emplace_back();
                }
            } else if (quoted) {
                ids.back() += letter;
            }
        }
        return detail::outcome(failure, std::move(ids));
    }
    static result<std::vector<std::string>> take_ids(const distkv_future *from)
    {
        distkv_bytes *ids = nullptr;
        distkv_error *failure = distkv_future_get_json(from, &ids);
        return to_ids(failure, ids);
    }

    borrowed_client client_;
    std::string name_;
};

} // namespace distkv

#endif
