/// @file distkv.hpp
/// distkv for C++17 and later: a strongly consistent, distributed key-value store inside the process that uses it. All
/// of it is in headers, over the C interface (distkv.h) and its library.
///
///     auto client = distkv::client::open("data").value();
///     client.put("city", "Vienna").value();
///     std::cout << client.get("city").value_or("nowhere") << '\n';
///
/// Errors: whatever can fail returns a result. Its `value()` throws a distkv::error if there is none; `ok()` and
/// `error()` ask instead. That is all there is to exceptions: with -fno-exceptions the same programs compile, and
/// `value()` ends the process where it would have thrown.
///
/// Handles (node, client, scan, batch, checks, lease, lock, job, watch, future) can be moved, not copied, and free what they
/// hold. One that was moved from answers errc::invalid_argument. What they give (bytes, value, event) can be copied, and
/// outlives them.
///
/// Threads: nodes, clients, leases, locks, jobs, watches and futures may be used from any number of threads at once, but not
/// be moved or destroyed meanwhile. A scan, batch or list of checks is for one thread at a time.
///
/// fork(): handles made before a fork answer errc::forked in the child; it opens its own.

#ifndef DISTKV_HPP
#define DISTKV_HPP

#include "distkv/access.hpp"
#include "distkv/backup.hpp"
#include "distkv/batch.hpp"
#include "distkv/bytes.hpp"
#include "distkv/client.hpp"
#include "distkv/coordination.hpp"
#include "distkv/error.hpp"
#include "distkv/future.hpp"
#include "distkv/job.hpp"
#include "distkv/key.hpp"
#include "distkv/lease.hpp"
#include "distkv/lock.hpp"
#include "distkv/log.hpp"
#include "distkv/node.hpp"
#include "distkv/options.hpp"
#include "distkv/queue.hpp"
#include "distkv/scaling.hpp"
#include "distkv/scan.hpp"
#include "distkv/snapshot.hpp"
#include "distkv/transaction.hpp"
#include "distkv/watch.hpp"
#include "distkv/worker.hpp"

#endif
