/// A member of a cluster, in this process.

#ifndef DISTKV_NODE_HPP
#define DISTKV_NODE_HPP

#include <memory>
#include <optional>
#include <string>

#include "client.hpp"
#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// A node: it holds data, votes, and serves clients. Destroying it closes it, and blocks until it has stopped.
class node {
public:
    /// Starts a node and blocks until it can serve. By default it runs in memory, on a free port of the
    /// loopback interface, as a single-node cluster.
    static result<node> open(const node_options &options = {})
    {
        distkv_node *opened = nullptr;
        distkv_error *failure = detail::settings(options).call(
            [&](const distkv_options *settings) { return distkv_node_open(settings, &opened); });
        return detail::outcome(failure, node(opened));
    }
    static future<node> open_async(const node_options &options = {})
    {
        return detail::begin(options, take, [](const distkv_options *settings) { return distkv_node_open_async(settings); });
    }

    /// The node's id: 16 hexadecimal digits.
    result<std::string> id() const { return text(distkv_node_id); }
    /// The id of its cluster, 32 hexadecimal digits.
    result<std::string> cluster() const { return text(distkv_node_cluster); }
    /// The "HOST:PORT" advertised to other nodes and clients.
    result<std::string> address() const { return text(distkv_node_address); }

    /// Where it serves metrics and probes, "IP:PORT"; nothing without the setting "http_listen".
    result<std::optional<std::string>> http_address() const
    {
        const char *found = nullptr;
        distkv_error *failure = distkv_node_http_address(handle_.get(), &found);
        return detail::outcome(failure, found != nullptr ? std::optional<std::string>(found) : std::nullopt);
    }

    /// The node's metrics in the Prometheus text format.
    result<std::string> metrics() const
    {
        distkv_bytes *found = nullptr;
        distkv_error *failure = distkv_node_metrics(handle_.get(), &found);
        return detail::outcome(failure, detail::to_text(found));
    }
    future<std::string> metrics_async() const
    {
        return {distkv_node_metrics_async(handle_.get()), detail::take_string<distkv_future_get_text>};
    }

    /// Returns an in-process client of this node. Once the node is closed, its calls fail with errc::closed.
    result<distkv::client> client() const
    {
        distkv_client *client = nullptr;
        distkv_error *failure = distkv_node_client(handle_.get(), &client);
        return detail::outcome(failure, distkv::client(client));
    }

    /// Moves the replicas and the vote of an ephemeral node to other members, as client::drain does.
    result<void> drain() const { return detail::outcome(distkv_node_drain(handle_.get())); }
    /// Drains the node. Cancelling the future stops only the wait.
    future<void> drain_async() const { return {distkv_node_drain_async(handle_.get()), detail::take_nothing}; }

    /// Decommissions the node, and blocks until its replicas have moved to other nodes. After errc::timeout
    /// the node continues to leave. Without a timeout it waits indefinitely.
    result<void> leave(time_limit timeout = {}) const
    {
        return detail::outcome(distkv_node_leave(handle_.get(), detail::to_wait(timeout)));
    }
    /// Decommissions the node. Cancelling the future stops only the wait.
    future<void> leave_async() const { return {distkv_node_leave_async(handle_.get()), detail::take_nothing}; }

    /// Blocks until the node has left its cluster or was removed, at anyone's request. False on timeout.
    result<bool> wait_departed(time_limit timeout = {}) const
    {
        bool departed = false;
        distkv_error *failure = distkv_node_wait_departed(handle_.get(), detail::to_wait(timeout), &departed);
        return detail::outcome(failure, departed);
    }
    /// Completes when the node is no longer a member of its cluster.
    future<void> wait_departed_async() const
    {
        return {distkv_node_wait_departed_async(handle_.get()), detail::take_nothing};
    }

    /// Stops the node, and blocks until all acknowledged writes are on disk. Later calls fail with
    /// errc::closed.
    result<void> close() const { return detail::outcome(distkv_node_close(handle_.get())); }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_node *handle() const noexcept { return handle_.get(); }

private:
    explicit node(distkv_node *from) : handle_(from) {}

    static result<node> take(const distkv_future *from)
    {
        distkv_node *opened = nullptr;
        distkv_error *failure = distkv_future_get_node(from, &opened);
        return detail::outcome(failure, node(opened));
    }

    result<std::string> text(distkv_error *(*ask)(const distkv_node *, const char **)) const
    {
        const char *text = nullptr;
        distkv_error *failure = ask(handle_.get(), &text);
        return detail::outcome(failure, std::string(text != nullptr ? text : ""));
    }

    struct free {
        void operator()(distkv_node *node) const noexcept { distkv_node_free(node); }
    };
    std::unique_ptr<distkv_node, free> handle_;
};

} // namespace distkv

#endif
