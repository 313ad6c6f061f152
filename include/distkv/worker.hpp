/// What queue::work and client::work need. docs/reference/queues.md describes the worker.

#ifndef DISTKV_WORKER_HPP
#define DISTKV_WORKER_HPP

#include <algorithm>
#include <cstdlib>
#include <exception>
#include <memory>
#include <string>
#include <type_traits>
#include <typeinfo>
#include <vector>

// Including <cxxabi.h> would declare `abi` in the program's global namespace.
namespace distkv::detail {
// NOLINTNEXTLINE(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)
extern "C" char *__cxa_demangle(const char *, char *, std::size_t *, int *);
} // namespace distkv::detail

#include "error.hpp"
#include "job.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// Stops the calls of `work` that it is passed to, including later ones. It must outlive them. Thread-safe, and a signal
/// handler may call its methods.
class worker_stop {
public:
    worker_stop() noexcept : handle_(distkv_worker_new()) {}
    worker_stop(const worker_stop &) = delete;
    worker_stop &operator=(const worker_stop &) = delete;
    ~worker_stop() { distkv_worker_free(handle_); }

    /// Stops claiming. Running handlers get the stop timeout; then their jobs are released. Does not block.
    void request() const noexcept { distkv_worker_stop(handle_); }

    /// The same without the stop timeout.
    void request_now() const noexcept { distkv_worker_stop_now(handle_); }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_worker *handle() const noexcept { return handle_; }

private:
    distkv_worker *handle_;
};

namespace detail {

/// Runs a C++ handler in the worker of the C interface.
class job_runner {
public:
    template <class Handler>
    static result<void> work(const distkv_client *from, const std::vector<distkv_slice> &queues, Handler &handler,
                             const worker_options &options, const worker_stop &stop)
    {
        return outcome(settings(options).call([&](const distkv_options *all) {
            return distkv_worker_run(stop.handle(), from, queues.data(), queues.size(), all, run<Handler>,
                                     static_cast<void *>(std::addressof(handler)));
        }));
    }

private:
    static constexpr int handler_failed = -1;

    template <class T>
    struct is_outcome : std::is_void<T> {};
    template <class T>
    struct is_outcome<result<T>> : std::true_type {};

    template <class Handler>
    static distkv_error *run(const distkv_job *lent, void *handler) noexcept
    {
        job borrowed(const_cast<distkv_job *>(lent));
        distkv_error *failure = nullptr;
#if defined(__cpp_exceptions)
        try {
            try {
                failure = call(*static_cast<Handler *>(handler), borrowed);
            } catch (const std::exception &thrown) {
                // This may throw as well.
                failure = failed(type_of(thrown) + ": " + thrown.what());
            }
        } catch (...) {
            failure = distkv_error_new(handler_failed, "the handler threw an unknown exception");
        }
#else
        failure = call(*static_cast<Handler *>(handler), borrowed);
#endif
        [[maybe_unused]] const distkv_job *returned = borrowed.handle_.release();
        return failure;
    }

    template <class Handler>
    static distkv_error *call(Handler &handler, const job &claimed)
    {
        using returned = std::decay_t<decltype(handler(claimed))>;
        // A future, a coroutine or a status code would be acknowledged without the work.
        static_assert(is_outcome<returned>::value, "a job's handler must return void or a distkv::result");
        if constexpr (std::is_void_v<returned>) {
            handler(claimed);
            return nullptr;
        } else {
            const auto &ended = handler(claimed);
            return ended.ok() ? nullptr : failed(ended.error().what());
        }
    }

    static distkv_error *failed(std::string text)
    {
        distkv_error *failure = distkv_error_new(handler_failed, text.c_str());
        if (distkv_error_code(failure) == handler_failed) {
            return failure;
        }
        // The text is not UTF-8.
        distkv_error_free(failure);
        std::replace_if(text.begin(), text.end(), [](unsigned char byte) { return byte > 127; }, '?');
        return distkv_error_new(handler_failed, text.c_str());
    }

    static std::string type_of([[maybe_unused]] const std::exception &thrown)
    {
#if defined(__cpp_rtti) && __has_include(<cxxabi.h>)
        const char *mangled = typeid(thrown).name();
        const std::unique_ptr<char, void (*)(void *)> name(detail::__cxa_demangle(mangled, nullptr, nullptr, nullptr),
                                                           std::free);
        return name ? name.get() : mangled;
#else
        return "std::exception";
#endif
    }
};

} // namespace detail
} // namespace distkv

#endif
