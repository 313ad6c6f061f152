//! The program's calls that differ between Linux and macOS.

pub use calls::*;

#[cfg(target_os = "linux")]
mod calls {
    use std::fs::File;
    use std::io::Result;

    use rustix::fs::{MemfdFlags, memfd_create};
    use rustix::process::{Signal, getpid, set_child_subreaper, set_parent_process_death_signal};

    /// Makes this process the parent of its orphaned descendants.
    pub fn adopt_orphans() -> Result<()> {
        Ok(set_child_subreaper(Some(getpid()))?)
    }

    /// Requests SIGKILL for this process when the thread that forked it ends. Does not allocate.
    pub fn die_with_parent() -> Result<()> {
        Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
    }

    /// A file without a name. It is in memory, since a container may have no writable directory.
    pub fn anonymous_file() -> Result<File> {
        Ok(memfd_create("job", MemfdFlags::CLOEXEC)?.into())
    }

    /// Whether the kernel has sent a signal, and not a process.
    pub fn is_from_kernel(signal: &libc::siginfo_t) -> bool {
        signal.si_code > 0
    }
}

/// macOS has neither subreapers nor a signal for the death of a parent.
#[cfg(not(target_os = "linux"))]
mod calls {
    use std::io::Result;

    pub use tempfile::tempfile as anonymous_file;

    pub fn adopt_orphans() -> Result<()> {
        Ok(())
    }

    pub fn die_with_parent() -> Result<()> {
        Ok(())
    }

    pub fn is_from_kernel(signal: &libc::siginfo_t) -> bool {
        signal.si_pid == 0
    }
}
