// TLS, secrets, users, tokens, metrics and the audit log, then exit with a log callback that uses a static object.
// scripts/test-c.sh creates the certificates in $TEST_CERTS.

#include <chrono>
#include <condition_variable>
#include <iostream>
#include <memory>
#include <mutex>
#include <string>

#include <distkv.hpp>

#include "../expect.h"

namespace {

using distkv::errc;
constexpr std::chrono::seconds timeout(60);

struct static_log {
    std::mutex mutex;
    std::condition_variable changed;
    std::string text;
    std::weak_ptr<int> callback_alive;

    ~static_log()
    {
        if (!callback_alive.expired()) {
            std::fputs("the callback outlived a static object\n", stderr);
            std::_Exit(1);
        }
    }
} captured;

bool contains(const std::string &text, const std::string &part)
{
    return text.find(part) != std::string::npos;
}

void capture_logs()
{
    auto alive = std::make_shared<int>();
    captured.callback_alive = alive;
    distkv::set_log_callback(distkv::log_level::info, [alive](const distkv::log_record &record) {
        const std::lock_guard lock(captured.mutex);
        captured.text += record.message;
        captured.changed.notify_all();
    }).value();
}

void asynchronous_forms(const distkv::client &root)
{
    const auto before = root.access_list_json().value();
    root.add_user_async("bob").get().value();
    root.add_role_async("jobs").get().value();
    root.grant_role_async("bob", "jobs").get().value();
    root.grant_prefix_async("jobs", "", distkv::permission::write).get().value();
    CHECK(contains(root.access_list_json_async().get().value(), "\"write\""));
    root.revoke_token_async(root.create_token_async("bob").get().value()).get().value();
    root.revoke_prefix_async("jobs", "").get().value();
    root.revoke_role_async("bob", "jobs").get().value();
    root.remove_role_async("jobs").get().value();
    root.remove_user_async("bob").get().value();
    CHECK(root.access_list_json().value() == before);
}

void shared_secret()
{
    const std::string secret = "0123456789abcdef0123456789abcdef", other = "fedcba9876543210fedcba9876543210";
    distkv::node_options options;
    options.partitions = 1;
    options.settings = {{"secret", secret}};
    auto node = distkv::node::open(options).value();
    auto connect = [&](const distkv::named_settings &named) {
        return distkv::client::connect(node.address().value(), timeout, named);
    };
    connect({{"secret", secret}}).value().put("key", "value").value();

    auto is = [&](errc code, const distkv::error &error) {
        return error.code() == code && !contains(error.what(), "0123456789") && !contains(error.what(), other);
    };
    CHECK(is(errc::unauthenticated, connect({{"secret", other}}).error()));
    CHECK(is(errc::unauthenticated, connect({}).error()));
    for (const std::string &invalid : {std::string(), secret.substr(0, 31)}) {
        options.settings = {{"secret", invalid}};
        CHECK(is(errc::invalid_argument, connect(options.settings).error()));
        CHECK(is(errc::invalid_argument, distkv::node::open(options).error()));
    }
}

} // namespace

int main()
try {
    const char *directory = std::getenv("TEST_CERTS");
    CHECK(directory != nullptr);
    const std::string certs = directory;
    capture_logs();
    shared_secret();

    distkv::node_options options;
    options.partitions = 1;
    options.settings = {{"tls_dir", certs + "/node"}, {"http_listen", "127.0.0.1:0"}};
    auto node = distkv::node::open(options).value();
    auto connect = [&](const distkv::named_settings &named) {
        return distkv::client::connect(node.address().value(), timeout, named).value();
    };

    auto root = connect({{"tls_dir", certs + "/root"}});
    root.add_user("alice").value();
    root.add_role("shop").value();
    root.grant_role("alice", "shop").value();
    root.grant_prefix("shop", "shop/", distkv::permission::readwrite).value();
    root.grant_prefix("shop", "news/", distkv::permission::read).value();
    CHECK(!root.remove_user(std::string("alice\0x", 7)).ok());

    auto alice = connect({{"tls_dir", certs + "/alice"}});
    alice.put("shop/a", "secret value").value();
    CHECK(alice.get("news/a").ok());
    CHECK(alice.put("news/a", "").error().code() == errc::permission_denied);
    CHECK(alice.add_user("eve").error().code() == errc::permission_denied);

    const auto token = root.create_token("alice").value();
    auto by_token = connect({{"tls_ca", certs + "/alice/ca.crt"}, {"token", token}});
    CHECK(by_token.get("shop/a").value().has_value());
    root.revoke_token(token).value();
    CHECK(by_token.get("shop/a").error().code() == errc::unauthenticated);
    root.revoke_prefix("shop", "news/").value();
    CHECK(alice.get("news/a").error().code() == errc::permission_denied);
    root.revoke_role("alice", "shop").value();
    CHECK(alice.get("shop/a").error().code() == errc::permission_denied);
    root.remove_role("shop").value();
    root.remove_user("alice").value();
    CHECK(root.remove_user("alice").error().code() == errc::not_found);
    asynchronous_forms(root);

    CHECK(contains(node.http_address().value().value_or(""), "127.0.0.1:"));
    CHECK(contains(node.metrics().value(), "distkv_requests_total"));
    CHECK(contains(node.metrics_async().get().value(), "distkv_access_denied_total"));
    node.close().value();
    CHECK(node.metrics().error().code() == errc::closed);

    std::unique_lock lock(captured.mutex);
    CHECK(captured.changed.wait_for(lock, timeout, [] { return contains(captured.text, "bob"); }));
    CHECK(contains(captured.text, "access denied"));
    CHECK(!contains(captured.text, token.substr(token.rfind('_'))) && !contains(captured.text, "secret value"));
    return 0;
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
