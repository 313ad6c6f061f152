/// Passes the library's log records to the program.

#ifndef DISTKV_LOG_HPP
#define DISTKV_LOG_HPP

#include <memory>
#include <string_view>
#include <utility>

#include "error.hpp"

namespace distkv {

/// The severity of a log record.
enum class log_level : int {
    error = DISTKV_LOG_ERROR,
    warn = DISTKV_LOG_WARN,
    info = DISTKV_LOG_INFO,
    debug = DISTKV_LOG_DEBUG,
};

/// One log record. Its strings are valid until the callback returns.
struct log_record {
    log_level level;
    /// "distkv.audit", or a layer such as "distkv.node".
    std::string_view logger;
    /// One line, with control characters escaped.
    std::string_view message;
};

/// Calls `callback(const log_record &)` for this process's records up to `level`, replacing any earlier callback. It
/// runs and is destroyed on one library thread, where an uncaught exception terminates the process. See
/// distkv_log_set_callback for slow callbacks, fork and exit.
template <class Callback>
result<void> set_log_callback(log_level level, Callback callback)
{
    auto owned = std::make_unique<Callback>(std::move(callback));
    auto call = [](int severity, const char *logger, const char *message, void *data) noexcept {
        (*static_cast<Callback *>(data))(log_record{static_cast<log_level>(severity), logger, message});
    };
    auto release = [](void *data) noexcept { delete static_cast<Callback *>(data); };
    distkv_error *failure = distkv_log_set_callback(static_cast<int>(level), call, release, owned.get());
    if (failure == nullptr) {
        static_cast<void>(owned.release());
    }
    return detail::outcome(failure);
}

/// Removes the callback. Delivers queued records for up to a second, and waits until the callback is destroyed. Inside
/// the callback it returns at once, and the callback is destroyed when it returns.
inline result<void> clear_log_callback()
{
    return detail::outcome(distkv_log_clear_callback());
}

} // namespace distkv

#endif
