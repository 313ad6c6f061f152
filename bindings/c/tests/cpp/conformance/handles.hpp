// The watches, leases, locks and jobs of a script, by name.

#ifndef DISTKV_CONFORMANCE_HANDLES_HPP
#define DISTKV_CONFORMANCE_HANDLES_HPP

#include <list>
#include <mutex>
#include <string>
#include <utility>
#include <variant>

#include <distkv.hpp>

#include "values.hpp"

struct watcher {
    distkv::watch events;
    // Of the last event that was taken.
    std::string cursor;
};

// Thread-safe. A reused name refers to the newest handle; older ones stay open.
class named_handles {
public:
    using any = std::variant<watcher, distkv::lease, distkv::lock, distkv::job>;

    void keep(const std::string &name, any handle)
    {
        const std::lock_guard<std::mutex> guard(mutex_);
        all_.emplace_front(name, std::move(handle));
    }

    // Null if there is none, or it has another type.
    template <class T>
    T *find(const std::string &name)
    {
        const std::lock_guard<std::mutex> guard(mutex_);
        for (auto &[kept_as, handle] : all_) {
            if (kept_as == name) {
                return std::get_if<T>(&handle);
            }
        }
        return nullptr;
    }

    template <class T>
    T &get(const std::string &name)
    {
        T *found = find<T>(name);
        if (found == nullptr) {
            throw failure("there is no suitable handle `" + name + "`");
        }
        return *found;
    }

private:
    std::mutex mutex_;
    std::list<std::pair<std::string, any>> all_;
};

#endif
