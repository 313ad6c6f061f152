/// The claimed jobs of queues. docs/reference/queues.md has their semantics.

#ifndef DISTKV_JOB_HPP
#define DISTKV_JOB_HPP

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "bytes.hpp"
#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {
namespace detail {
class job_runner;
} // namespace detail

/// A job from queue::claim. By default the library renews the claim in the background. Unless the job was acknowledged
/// or retried, the destructor retries it in the background. Thread-safe.
class [[nodiscard]] job {
public:
    /// Takes ownership of a job from the C interface.
    explicit job(distkv_job *from) noexcept : handle_(from) {}

    /// Its id, which is the same in every attempt.
    std::string id() const { return std::string(view(distkv_job_id(handle()))); }

    /// The name of its queue, valid for as long as the job.
    std::string_view queue() const noexcept { return view(distkv_job_queue(handle())); }

    /// Its value, valid for as long as the job.
    std::string_view value() const noexcept { return view(distkv_job_value(handle())); }

    /// How many times it has been claimed, including this time.
    std::uint32_t attempts() const noexcept { return distkv_job_attempts(handle()); }

    /// Deletes the job, because it is done. errc::conflict if the claim has ended.
    result<void> ack() const { return detail::outcome(distkv_job_ack(handle())); }
    future<void> ack_async() const { return {distkv_job_ack_async(handle()), detail::take_nothing}; }

    /// Returns the job to the end of its queue after a delay. After its last attempt it goes to the dead-letter list
    /// instead. errc::conflict if the claim has ended.
    result<void> retry(std::chrono::milliseconds delay) const
    {
        return detail::outcome(distkv_job_retry(handle(), detail::to_ttl(delay)));
    }
    future<void> retry_async(std::chrono::milliseconds delay) const
    {
        return {distkv_job_retry_async(handle(), detail::to_ttl(delay)), detail::take_nothing};
    }

    /// The same with the claim's backoff as the delay.
    result<void> retry() const { return fail(""); }
    future<void> retry_async() const { return fail_async(""); }

    /// As `retry`, with the claim's backoff as the delay. After the last attempt the dead-letter list keeps the text.
    result<void> fail(const std::string &text) const { return detail::outcome(distkv_job_fail(handle(), text.c_str())); }
    future<void> fail_async(const std::string &text) const
    {
        return {distkv_job_fail_async(handle(), text.c_str()), detail::take_nothing};
    }

    /// Returns the job to the end of its queue, without using up an attempt. errc::conflict if the claim has ended.
    result<void> release() const { return detail::outcome(distkv_job_release(handle())); }
    future<void> release_async() const { return {distkv_job_release_async(handle()), detail::take_nothing}; }

    /// Restarts the TTL of the claim; see claim_options::manual_renewal. errc::conflict if it may have been lost.
    result<void> renew() const { return detail::outcome(distkv_job_renew(handle())); }
    future<void> renew_async() const { return {distkv_job_renew_async(handle()), detail::take_nothing}; }

    /// Whether the claim may have ended: no renewal was confirmed for a whole TTL, the job was acknowledged, retried or
    /// deleted, or its client was closed. Once true, it stays true.
    bool is_lost() const noexcept { return distkv_job_is_lost(handle()); }

    /// Blocks until the claim is lost; without a timeout, for as long as that takes. False on timeout.
    result<bool> wait_lost(time_limit timeout = {}) const
    {
        bool lost = false;
        distkv_error *failure = distkv_job_wait_lost(handle(), detail::to_wait(timeout), &lost);
        return detail::outcome(failure, lost);
    }
    future<void> wait_lost_async() const { return {distkv_job_wait_lost_async(handle()), detail::take_nothing}; }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_job *handle() const noexcept { return handle_.get(); }

private:
    friend detail::job_runner;

    static std::string_view view(distkv_slice from) noexcept
    {
        return {reinterpret_cast<const char *>(from.data), from.len};
    }

    struct free {
        void operator()(distkv_job *owned) const noexcept { distkv_job_free(owned); }
    };
    std::unique_ptr<distkv_job, free> handle_;
};

} // namespace distkv

#endif
