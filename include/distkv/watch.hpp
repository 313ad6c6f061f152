/// Watches and their events. docs/reference/coordination.md has their semantics.

#ifndef DISTKV_WATCH_HPP
#define DISTKV_WATCH_HPP

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "bytes.hpp"
#include "error.hpp"
#include "future.hpp"
#include "settings.hpp"

namespace distkv {

/// A put or delete that a watch delivered. Copies are cheap, and outlive the watch.
class event {
public:
    /// Takes ownership of an event from the C interface.
    explicit event(distkv_event *from) : handle_(from, distkv_event_free) {}

    /// The key that changed; empty for the synced marker.
    bytes key() const noexcept { return {distkv_event_key(handle()), handle_}; }

    /// The new value; nothing if the key was deleted or has expired, and for the synced marker.
    std::optional<bytes> value() const noexcept
    {
        if (distkv_event_deleted(handle()) || synced()) {
            return std::nullopt;
        }
        return bytes(distkv_event_value(handle()), handle_);
    }

    /// The revision of the change.
    std::uint64_t revision() const noexcept { return distkv_event_revision(handle()); }

    /// Whether this is the marker that watch_options::mark_synced asks for, and not a change.
    bool synced() const noexcept { return distkv_event_synced(handle()); }

    /// The position after this event, for watch_options::cursor. Printable ASCII.
    std::string cursor() const { return std::string(bytes(distkv_event_cursor(handle()), nullptr)); }

    /// For the functions of distkv.h. This object keeps ownership.
    const distkv_event *handle() const noexcept { return handle_.get(); }

private:
    std::shared_ptr<distkv_event> handle_;
};

/// The changes of a key or prefix, in order per key; see client::watch. It is a single-pass range:
///
///     for (const auto &event : client.watch(options).value()) { .. }
///
/// The loop blocks for each event, ends after `close`, and throws errors; `next` returns them instead. These errors
/// are final: errc::not_found (history was lost), errc::permission_denied, and errc::closed. Thread-safe; each event
/// goes to one thread.
class watch {
public:
    /// Takes ownership of a watch from the C interface.
    explicit watch(distkv_watch *from) : handle_(from), closed_(std::make_unique<std::atomic<bool>>(false)) {}

    /// Blocks until the next event; without a timeout, for as long as that takes. Nothing on timeout.
    result<std::optional<event>> next(time_limit timeout = {}) const
    {
        distkv_event *taken = nullptr;
        distkv_error *failure = distkv_watch_next(handle(), detail::to_wait(timeout), &taken);
        return to_event(failure, taken);
    }

    /// The next event if one has arrived. Never blocks, and may be called inside a callback.
    result<std::optional<event>> try_next() const
    {
        distkv_event *taken = nullptr;
        distkv_error *failure = distkv_watch_try_next(handle(), &taken);
        return to_event(failure, taken);
    }

    /// Completes when `try_next` has an event or an error. It takes no event, so cancelling it loses none.
    future<void> ready_async() const { return {distkv_watch_ready_async(handle()), detail::take_nothing}; }

    /// The position after the last event that was taken, for watch_options::cursor. It also advances while nothing
    /// changes, and can be read after `close`.
    result<std::string> cursor() const
    {
        distkv_bytes *text = nullptr;
        distkv_error *failure = distkv_watch_cursor(handle(), &text);
        return detail::outcome(failure, detail::to_text(text));
    }

    /// Closes the watch, and wakes the threads and futures that wait for it. The destructor also does this.
    result<void> close() const
    {
        if (closed_) {
            *closed_ = true;
        }
        return detail::outcome(distkv_watch_close(handle()));
    }

    class iterator {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = event;
        using difference_type = std::ptrdiff_t;
        using pointer = const event *;
        using reference = const event &;

        /// The end.
        iterator() = default;
        explicit iterator(const watch &source) : watch_(&source) { ++*this; }

        reference operator*() const { return current_; }
        pointer operator->() const { return &current_; }
        iterator &operator++()
        {
            auto taken = watch_->next();
            if (!taken.ok() && taken.error().code() == errc::closed && *watch_->closed_) {
                current_ = event(nullptr);
            } else if (auto &arrived = taken.value()) {
                current_ = std::move(*arrived);
            }
            return *this;
        }
        iterator operator++(int)
        {
            iterator before = *this;
            ++*this;
            return before;
        }
        friend bool operator==(const iterator &a, const iterator &b) { return a->handle() == b->handle(); }
        friend bool operator!=(const iterator &a, const iterator &b) { return !(a == b); }

    private:
        const watch *watch_ = nullptr;
        /// Empty at the end.
        event current_{nullptr};
    };

    /// Blocks until the next event. Throws errors.
    iterator begin() const { return iterator(*this); }
    iterator end() const { return {}; }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_watch *handle() const noexcept { return handle_.get(); }

private:
    static result<std::optional<event>> to_event(distkv_error *failure, distkv_event *from)
    {
        return detail::outcome(failure, from != nullptr ? std::optional(event(from)) : std::nullopt);
    }

    struct free {
        void operator()(distkv_watch *owned) const noexcept { distkv_watch_free(owned); }
    };
    std::unique_ptr<distkv_watch, free> handle_;
    /// Distinguishes `close`, which ends a loop, from a closed client, which is an error. Null after a move.
    std::unique_ptr<std::atomic<bool>> closed_;
};

} // namespace distkv

#endif
