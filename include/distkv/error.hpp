/// Results and errors.

#ifndef DISTKV_ERROR_HPP
#define DISTKV_ERROR_HPP

#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "../distkv.h"

namespace distkv {

/// The kind of an error. A newer library may return a code that has no name here. It converts to a std::error_code, and
/// compares with one.
enum class errc : int {
    ok = DISTKV_OK,
    invalid_argument = DISTKV_INVALID_ARGUMENT,
    not_found = DISTKV_NOT_FOUND,
    conflict = DISTKV_CONFLICT,
    too_large = DISTKV_TOO_LARGE,
    unavailable = DISTKV_UNAVAILABLE,
    timeout = DISTKV_TIMEOUT,
    overloaded = DISTKV_OVERLOADED,
    storage_full = DISTKV_STORAGE_FULL,
    corruption = DISTKV_CORRUPTION,
    unauthenticated = DISTKV_UNAUTHENTICATED,
    permission_denied = DISTKV_PERMISSION_DENIED,
    closed = DISTKV_CLOSED,
    forked = DISTKV_FORKED,
    would_deadlock = DISTKV_WOULD_DEADLOCK,
    wrong_cluster = DISTKV_WRONG_CLUSTER,
    cancelled = DISTKV_CANCELLED,
    unsupported = DISTKV_UNSUPPORTED,
    internal = DISTKV_INTERNAL,
    session_expired = DISTKV_SESSION_EXPIRED,
};

namespace detail {

class errc_category final : public std::error_category {
public:
    const char *name() const noexcept override { return "distkv"; }

    std::string message(int code) const override
    {
        switch (static_cast<errc>(code)) {
        case errc::ok: return "success";
        case errc::invalid_argument: return "invalid argument";
        case errc::not_found: return "not found";
        case errc::conflict: return "conflict";
        case errc::too_large: return "too large";
        case errc::unavailable: return "unavailable";
        case errc::timeout: return "timeout";
        case errc::overloaded: return "overloaded";
        case errc::storage_full: return "storage full";
        case errc::corruption: return "corruption";
        case errc::unauthenticated: return "unauthenticated";
        case errc::permission_denied: return "permission denied";
        case errc::closed: return "closed";
        case errc::forked: return "forked";
        case errc::would_deadlock: return "would deadlock";
        case errc::wrong_cluster: return "wrong cluster";
        case errc::cancelled: return "cancelled";
        case errc::unsupported: return "unsupported";
        case errc::internal: return "internal error";
        case errc::session_expired: return "session expired";
        }
        return "error " + std::to_string(code);
    }
};

} // namespace detail

/// The kind as a std::error_code of the category "distkv".
inline std::error_code make_error_code(errc code) noexcept
{
    // Never destroyed, because the destructors of globals may use the library.
    static const union storage {
        detail::errc_category category;
        storage() : category() {}
        ~storage() {}
    } instance;
    return {static_cast<int>(code), instance.category};
}

} // namespace distkv

template <>
struct std::is_error_code_enum<distkv::errc> : std::true_type {};

namespace distkv {

/// The error of a failed call. `what()` is a lowercase sentence with name=`value` pairs last. It converts to a
/// std::error_code.
class error : public std::runtime_error {
public:
    /// No error: errc::ok, and no message.
    error() : std::runtime_error("") {}

    /// Takes ownership of an error from the C interface, and frees it.
    explicit error(distkv_error *from) : error(std::unique_ptr<distkv_error, free>(from)) {}

    errc code() const noexcept { return code_; }

    /// The kind alone, without the message and the flags.
    operator std::error_code() const noexcept { return make_error_code(code_); }

    /// Whether the same call may succeed if made again.
    bool retryable() const noexcept { return retryable_; }

    /// Whether the change may have been made although the call failed. If not, it was not made and never will be.
    bool maybe_applied() const noexcept { return maybe_applied_; }

    /// For errc::conflict, the key's current revision (0 if it is absent); otherwise 0.
    std::uint64_t revision() const noexcept { return revision_; }

    /// For errc::conflict from client::commit, the index of the check that failed; else nothing.
    std::optional<std::size_t> failed_check() const noexcept
    {
        return failed_check_ >= 0 ? std::optional<std::size_t>(failed_check_) : std::nullopt;
    }

private:
    template <class T>
    friend class result;

    /// This error of one key as that of a multi-key write whose other keys may have been applied.
    error partly_applied() const
    {
        error whole = *this;
        if (!maybe_applied_) {
            static_cast<std::runtime_error &>(whole) =
                std::runtime_error(std::string("a write failed, and others may have been applied: ") + what());
            whole.code_ = retryable_ ? errc::timeout : code_;
            whole.maybe_applied_ = true;
        }
        return whole;
    }

    static error absent_key()
    {
        error absent;
        static_cast<std::runtime_error &>(absent) =
            std::runtime_error("the key is absent, so `*` has no value to return; use value_or for a default");
        absent.code_ = errc::not_found;
        return absent;
    }

    struct free {
        void operator()(distkv_error *error) const noexcept { distkv_error_free(error); }
    };

    explicit error(const std::unique_ptr<distkv_error, free> &from)
        : std::runtime_error(distkv_error_message(from.get())),
          code_(static_cast<errc>(distkv_error_code(from.get()))),
          retryable_(distkv_error_retryable(from.get())),
          maybe_applied_(distkv_error_maybe_applied(from.get())),
          failed_check_(static_cast<std::int16_t>(distkv_error_failed_check(from.get()))),
          revision_(distkv_error_revision(from.get()))
    {}

    errc code_ = errc::ok;
    bool retryable_ = false;
    bool maybe_applied_ = false;
    /// Fills the padding, so that the size and offsets of this class are unchanged. A commit has at most 10,256 checks.
    std::int16_t failed_check_ = -1;
    std::uint64_t revision_ = 0;
};

namespace detail {

/// Whether the result of a key is that of a read.
template <class T>
inline constexpr bool is_read = false;
template <class T>
inline constexpr bool is_read<std::optional<T>> = true;

/// Whether a result is the value of a key that may be absent.
template <class T>
inline constexpr bool is_optional_bytes = false;
template <class T>
inline constexpr bool is_optional_bytes<std::optional<T>> = std::is_base_of_v<std::string_view, T>;

[[noreturn]] inline void raise(const error &error)
{
#if defined(__cpp_exceptions)
    throw error;
#else
    std::fprintf(stderr, "distkv: %s\n", error.what());
    std::abort();
#endif
}

} // namespace detail

/// The result of a call: a value or an error. It has no conversion to bool, which could mean either that the call
/// succeeded or that it returned true.
template <class T>
class [[nodiscard]] result {
public:
    result(T value) : either_(std::in_place_index<0>, std::move(value)) {}
    result(distkv::error error) : either_(std::in_place_index<1>, std::move(error)) {}

    /// Whether the call succeeded.
    bool ok() const noexcept { return either_.index() == 0; }

    /// The error; errc::ok on success.
    distkv::error error() const { return ok() ? distkv::error() : *std::get_if<1>(&either_); }

    /// The returned value. Throws the error if the call failed.
    T &value() & { return checked(), *std::get_if<0>(&either_); }
    const T &value() const & { return checked(), *std::get_if<0>(&either_); }
    T value() && { return checked(), std::move(*std::get_if<0>(&either_)); }

    /// For a get: a copy of the key's value, or `fallback` if the key is absent. Throws the error if the call failed.
    template <class Read = T, std::enable_if_t<detail::is_optional_bytes<Read>, int> = 0>
    std::string value_or(std::string_view fallback) const
    {
        const Read &found = value();
        return std::string(found ? std::string_view(*found) : fallback);
    }

    /// For a get: a copy of the key's value. Throws the error if the call failed, and errc::not_found if the key is
    /// absent.
    template <class Read = T, std::enable_if_t<detail::is_optional_bytes<Read>, int> = 0>
    std::string operator*() const
    {
        const Read &found = value();
        if (!found) {
            detail::raise(distkv::error::absent_key());
        }
        return std::string(*found);
    }

private:
    void checked() const
    {
        if (!ok()) {
            detail::raise(*std::get_if<1>(&either_));
        }
    }

    std::variant<T, distkv::error> either_;
};

/// The result of a multi-key call, which has one more for each key. The call can succeed although all of those fail.
template <class T>
class [[nodiscard]] result<std::vector<result<T>>> {
    using each = std::vector<result<T>>;

public:
    result(each value) : either_(std::in_place_index<0>, std::move(value)) {}
    result(distkv::error error) : either_(std::in_place_index<1>, std::move(error)) {}

    /// Whether there are results for the keys. To know whether those have succeeded, use `all().ok()`.
    bool ok() const noexcept { return either_.index() == 0; }

    /// The error of the call as a whole; errc::ok if there are results for the keys.
    distkv::error error() const { return ok() ? distkv::error() : *std::get_if<1>(&either_); }

    /// The results of the keys. Throws only if the call failed as a whole, so to discard them, use `all().value()`.
    [[nodiscard]] each &value() & { return checked(), *std::get_if<0>(&either_); }
    [[nodiscard]] const each &value() const & { return checked(), *std::get_if<0>(&either_); }
    [[nodiscard]] each value() && { return checked(), std::move(*std::get_if<0>(&either_)); }

    /// The values of all keys, or the first error, as distkv_answers_check gives it.
    result<std::vector<T>> all() const
    {
        if (!ok()) {
            return error();
        }
        std::vector<T> values;
        std::optional<distkv::error> failure;
        bool applied = false;
        for (const result<T> &one : value()) {
            applied = applied || one.ok() || one.error().maybe_applied();
            if (one.ok()) {
                values.push_back(one.value());
            } else if (!failure) {
                failure = one.error();
            }
        }
        if (!failure) {
            return values;
        }
        return applied && !detail::is_read<T> ? failure->partly_applied() : *failure;
    }

private:
    void checked() const
    {
        if (!ok()) {
            detail::raise(*std::get_if<1>(&either_));
        }
    }

    std::variant<each, distkv::error> either_;
};

/// The result of a call that returns no value.
template <>
class [[nodiscard]] result<void> {
public:
    result() = default;
    result(distkv::error error) : error_(std::move(error)) {}

    bool ok() const noexcept { return error_.code() == errc::ok; }
    distkv::error error() const { return error_; }
    void value() const
    {
        if (!ok()) {
            detail::raise(error_);
        }
    }

private:
    distkv::error error_;
};

namespace detail {

/// The result of a call of the C interface that returned this error, or NULL.
template <class T>
result<T> outcome(distkv_error *failure, T value)
{
    return failure != nullptr ? result<T>(error(failure)) : result<T>(std::move(value));
}

inline result<void> outcome(distkv_error *failure)
{
    return failure != nullptr ? result<void>(error(failure)) : result<void>();
}

} // namespace detail
} // namespace distkv

#endif
