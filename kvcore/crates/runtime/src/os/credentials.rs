//! Lets single threads of a root process act as another user. Only Linux has the calls for that.
//!
//! Such a thread has the user's effective ids and no supplementary groups, and the threads that it starts inherit that.
//! The file system ids would not be enough: `/proc/sys` checks the effective ones. The real and saved ids stay root's,
//! so the thread can return, and the user can neither signal nor trace it.

use std::future::poll_fn;
use std::io;
use std::pin::pin;

/// A user other than root, with one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct User {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

#[cfg(target_os = "linux")]
mod calls {
    use std::io;
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU32, Ordering};

    use rustix::process::{
        DumpableBehavior, Gid, Uid, dumpable_behavior, getegid, geteuid, getgroups,
        set_dumpable_behavior,
    };
    use rustix::thread::{
        CapabilitySet, CapabilitySets, capabilities, set_capabilities, set_thread_groups,
        set_thread_res_gid, set_thread_res_uid,
    };

    use super::User;

    /// The capabilities that stay effective. When the host gives up root, libc repeats its call on every thread, and
    /// aborts if one fails. They also tell a thread that acts as a user from one of a process that is not root.
    const KEPT: CapabilitySet = CapabilitySet::SETUID.union(CapabilitySet::SETGID);

    /// Root's group and supplementary groups, from the first switch on.
    static GROUPS: OnceLock<(Gid, Vec<Gid>)> = OnceLock::new();

    pub(super) fn current() -> Option<User> {
        GROUPS.get()?;
        let uid = geteuid();
        let switched =
            !uid.is_root() && capabilities(None).is_ok_and(|sets| sets.effective == KEPT);
        switched.then(|| User { uid: uid.as_raw(), gid: getegid().as_raw() })
    }

    pub(super) fn switch(to: Option<User>) -> io::Result<()> {
        // libc repeats the host's change of ids in a signal handler, which would fail between two of these calls.
        let mask = set_signal_mask(u64::MAX);
        let result = change_ids(current(), to);
        set_signal_mask(mask);
        result
    }

    /// Returns the previous mask. Unlike libc's function, it also covers the signals that libc uses itself.
    #[allow(unsafe_code)]
    fn set_signal_mask(mask: u64) -> u64 {
        let mut previous = 0_u64;
        // SAFETY: Both pointers refer to sets of the given size, which is the kernel's.
        unsafe {
            let new = &raw const mask;
            let old = &raw mut previous;
            libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, new, old, size_of::<u64>());
        }
        previous
    }

    fn change_ids(from: Option<User>, to: Option<User>) -> io::Result<()> {
        if from.is_none() && !geteuid().is_root() {
            // The host has given up root.
            return Ok(());
        }
        let (gid, groups) = GROUPS.get_or_init(|| (getegid(), getgroups().unwrap_or_default()));
        let set_groups = |to| if groups.is_empty() { Ok(()) } else { set_thread_groups(to) };
        let to_root = || {
            set_thread_res_uid(None, Uid::ROOT, None)?;
            set_thread_res_gid(None, *gid, None)?;
            set_groups(groups)
        };
        let to_user = |user: User| {
            set_groups(&[])?;
            set_thread_res_gid(None, Gid::from_raw(user.gid), None)?;
            set_thread_res_uid(None, Uid::from_raw(user.uid), None)?;
            set_capabilities(None, CapabilitySets { effective: KEPT, ..capabilities(None)? })
        };
        Ok(keeping_dumpable(|| {
            from.map_or(Ok(()), |_| to_root())?;
            to.map_or(Ok(()), to_user).inspect_err(|_| to_root().unwrap_or(()))
        })?)
    }

    /// A change of ids turns off the whole process's core dumps. This turns them on again.
    fn keeping_dumpable<T>(change: impl FnOnce() -> T) -> T {
        /// The process in which a thread is changing its ids. Unlike a mutex, it cannot block a forked child.
        static CHANGING: AtomicU32 = AtomicU32::new(0);
        let process = std::process::id();
        while CHANGING.swap(process, Ordering::Acquire) == process {
            std::thread::yield_now();
        }
        let dumpable = dumpable_behavior() == Ok(DumpableBehavior::Dumpable);
        let result = change();
        if dumpable {
            set_dumpable_behavior(DumpableBehavior::Dumpable).unwrap_or(());
        }
        CHANGING.store(0, Ordering::Release);
        result
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    use super::User;

    pub(super) fn current() -> Option<User> {
        None
    }

    pub(super) fn switch(_: Option<User>) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}

/// The user that this thread acts as; `None` if it has the process's own permissions.
pub fn acting_user() -> Option<User> {
    calls::current()
}

/// Makes this thread act as a user, or with `None` as the process. Returns the previous one.
pub(super) fn try_act_as(user: Option<User>) -> io::Result<Option<User>> {
    let previous = acting_user();
    if previous != user {
        calls::switch(user)?;
    }
    Ok(previous)
}

/// As `try_act_as`, for a user with whom that has worked before, so that only a lack of memory can make it fail.
pub fn act_as(user: Option<User>) -> Option<User> {
    try_act_as(user).unwrap_or_else(|error| {
        tracing::error!(%error, ?user, "cannot change the user of a thread of the library");
        acting_user()
    })
}

/// Runs `work` as a user, or with `None` as the process.
pub(super) fn as_user<T>(user: Option<User>, work: impl FnOnce() -> T) -> T {
    struct Restore(Option<User>);
    impl Drop for Restore {
        fn drop(&mut self) {
            act_as(self.0);
        }
    }
    let _restore = Restore(act_as(user));
    work()
}

/// Runs `work` with the process's own permissions: the host's code, and calls on files that the host has named.
pub fn as_process<T>(work: impl FnOnce() -> T) -> T {
    as_user(None, work)
}

/// [`as_process`] for a future that creates sockets. Their owner counts for low ports, firewalls and `same_user_only`.
pub async fn poll_as_process<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| as_process(|| work.as_mut().poll(context))).await
}
