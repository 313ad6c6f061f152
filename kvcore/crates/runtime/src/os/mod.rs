//! The calls to the operating system that several layers share.
//!
//! - `credentials` lets single threads of a root process act as another user.
//! - `files` creates private files, replaces files atomically, and detects a directory that was moved.
//! - `inheritance` keeps locks and sockets out of forked children.
//! - `ownership` finds the user as whom root works in a directory.
//! - `platform` holds the calls that differ between operating systems, and `apple` the unsafe ones among them.
//! - `resources` reads the limits on threads and file descriptors, and CPU times.
//! - `shared_memory` maps memory into several processes.
//! - `signals` keeps the host's signals away from the library's threads.
//! - `warning` writes warnings to the log or to stderr.
//!
//! All calls may block, and none changes a setting of the host process.

#[cfg(target_vendor = "apple")]
#[allow(unsafe_code)]
mod apple;
mod credentials;
mod files;
mod inheritance;
mod ownership;
mod platform;
mod resources;
#[allow(unsafe_code)]
mod shared_memory;
mod signals;
mod warning;

pub use credentials::{User, act_as};
pub use credentials::{acting_user, as_process, poll_as_process};
pub use files::{PinnedPath, create_private_dir, private_file, replace_file};
pub use inheritance::{LockFile, NotInherited};
pub use ownership::descriptor_path;
pub use ownership::{Owner, give_to_owner};
pub use platform::name_new_threads;
pub use platform::{
    allocate, boot_id, boot_time, host_name, kernel_id, machine_id, process_name,
    query_socket_diagnostics, thread_id,
};
pub use resources::{
    check_threads, descriptor_limit, idle_time, no_thread, reserved_descriptors, runnable_time,
};
pub use shared_memory::SharedMemory;
pub use signals::{block_only_sigpipe, block_signals};
pub use warning::{print_warning, warn_of_data_at_risk, warn_of_usage};
