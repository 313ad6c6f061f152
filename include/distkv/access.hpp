/// Administration of users, roles and tokens.

#ifndef DISTKV_ACCESS_HPP
#define DISTKV_ACCESS_HPP

#include <string>

#include "bytes.hpp"
#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// What a role may do with the keys under a prefix.
enum class permission : int {
    read = DISTKV_ACCESS_READ,
    write = DISTKV_ACCESS_WRITE,
    readwrite = DISTKV_ACCESS_READWRITE,
};

namespace detail {

/// The access control methods of distkv::client. They fail with errc::permission_denied unless the caller is an
/// administrator, and with errc::not_found for an unknown user, role, grant or token.
template <class Client>
class access_methods {
public:
    /// Creates a user without roles. Succeeds if it exists.
    result<void> add_user(const std::string &user, time_limit timeout = {}) const
    {
        return run(distkv_client_add_user, timeout, c_name(user));
    }
    future<void> add_user_async(const std::string &user, time_limit timeout = {}) const
    {
        return start(distkv_client_add_user_async, take_nothing, timeout, c_name(user));
    }

    /// Removes a user and its tokens.
    result<void> remove_user(const std::string &user, time_limit timeout = {}) const
    {
        return run(distkv_client_remove_user, timeout, c_name(user));
    }
    future<void> remove_user_async(const std::string &user, time_limit timeout = {}) const
    {
        return start(distkv_client_remove_user_async, take_nothing, timeout, c_name(user));
    }

    /// Creates a role without grants. Succeeds if it exists.
    result<void> add_role(const std::string &role, time_limit timeout = {}) const
    {
        return run(distkv_client_add_role, timeout, c_name(role));
    }
    future<void> add_role_async(const std::string &role, time_limit timeout = {}) const
    {
        return start(distkv_client_add_role_async, take_nothing, timeout, c_name(role));
    }

    /// Removes a role, from its users too.
    result<void> remove_role(const std::string &role, time_limit timeout = {}) const
    {
        return run(distkv_client_remove_role, timeout, c_name(role));
    }
    future<void> remove_role_async(const std::string &role, time_limit timeout = {}) const
    {
        return start(distkv_client_remove_role_async, take_nothing, timeout, c_name(role));
    }

    /// Gives a role to a user.
    result<void> grant_role(const std::string &user, const std::string &role, time_limit timeout = {}) const
    {
        return run(distkv_client_grant_role, timeout, c_name(user), c_name(role));
    }
    future<void> grant_role_async(const std::string &user, const std::string &role, time_limit timeout = {}) const
    {
        return start(distkv_client_grant_role_async, take_nothing, timeout, c_name(user), c_name(role));
    }

    /// Takes a role from a user.
    result<void> revoke_role(const std::string &user, const std::string &role, time_limit timeout = {}) const
    {
        return run(distkv_client_revoke_role, timeout, c_name(user), c_name(role));
    }
    future<void> revoke_role_async(const std::string &user, const std::string &role, time_limit timeout = {}) const
    {
        return start(distkv_client_revoke_role_async, take_nothing, timeout, c_name(user), c_name(role));
    }

    /// Sets a role's permission on the keys that start with a prefix.
    result<void> grant_prefix(const std::string &role, slice prefix, permission allowed, time_limit timeout = {}) const
    {
        return run(distkv_client_grant_prefix, timeout, c_name(role), prefix, static_cast<int>(allowed));
    }
    future<void> grant_prefix_async(const std::string &role, slice prefix, permission allowed,
                                    time_limit timeout = {}) const
    {
        return start(distkv_client_grant_prefix_async, take_nothing, timeout,
                     c_name(role), prefix, static_cast<int>(allowed));
    }

    /// Removes a role's grant on exactly this prefix.
    result<void> revoke_prefix(const std::string &role, slice prefix, time_limit timeout = {}) const
    {
        return run(distkv_client_revoke_prefix, timeout, c_name(role), prefix);
    }
    future<void> revoke_prefix_async(const std::string &role, slice prefix, time_limit timeout = {}) const
    {
        return start(distkv_client_revoke_prefix_async, take_nothing, timeout, c_name(role), prefix);
    }

    /// Revokes the token "dkv_ID_SECRET", given its ID or the whole token.
    result<void> revoke_token(const std::string &id, time_limit timeout = {}) const
    {
        return run(distkv_client_revoke_token, timeout, c_name(id));
    }
    future<void> revoke_token_async(const std::string &id, time_limit timeout = {}) const
    {
        return start(distkv_client_revoke_token_async, take_nothing, timeout, c_name(id));
    }

    /// Creates a token for a user. It cannot be shown again.
    result<std::string> create_token(const std::string &user, time_limit timeout = {}) const
    {
        return fetch(distkv_client_create_token, timeout, c_name(user));
    }
    future<std::string> create_token_async(const std::string &user, time_limit timeout = {}) const
    {
        return start(distkv_client_create_token_async, take_string<distkv_future_get_text>, timeout, c_name(user));
    }

    /// All users and roles; distkv_client_access_list_json lists the fields.
    result<std::string> access_list_json(time_limit timeout = {}) const
    {
        return fetch(distkv_client_access_list_json, timeout);
    }
    future<std::string> access_list_json_async(time_limit timeout = {}) const
    {
        return start(distkv_client_access_list_json_async, take_string<distkv_future_get_json>, timeout);
    }

private:
    friend Client;
    access_methods() = default;

    const distkv_client *c_client() const noexcept { return static_cast<const Client *>(this)->handle(); }

    /// A name cut off at a NUL could be another user's, so it is replaced by one that the library rejects.
    static const char *c_name(const std::string &name) noexcept
    {
        return name.find('\0') == std::string::npos ? name.c_str() : "(contains NUL)";
    }

    template <class Function, class... Args>
    result<void> run(Function function, time_limit timeout, Args... args) const
    {
        return outcome(settings(timeout).call(
            [&](const distkv_options *options) { return function(c_client(), args..., options); }));
    }

    template <class Function, class... Args>
    result<std::string> fetch(Function function, time_limit timeout, Args... args) const
    {
        distkv_bytes *text = nullptr;
        distkv_error *failure = settings(timeout).call(
            [&](const distkv_options *options) { return function(c_client(), args..., options, &text); });
        return outcome(failure, to_text(text));
    }

    template <class Function, class T, class... Args>
    future<T> start(Function function, result<T> (*take)(const distkv_future *), time_limit timeout, Args... args) const
    {
        return detail::begin(timeout, take,
                             [&](const distkv_options *options) { return function(c_client(), args..., options); });
    }
};

} // namespace detail
} // namespace distkv

#endif
