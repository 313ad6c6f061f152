//! Runs many threads on one OS thread by switching stacks. Uses `unsafe`.
//!
//! libc creates each thread normally. The thread hands its stack and thread-local storage to the simulator and
//! sleeps in the kernel. The first thread runs them all, and switches stacks when one blocks. This is much
//! cheaper than a kernel context switch and independent of system load. A finished thread gets its stack and
//! storage back and exits normally.

use std::arch::naked_asm;
use std::sync::atomic::{AtomicI32, AtomicPtr, AtomicU32, AtomicUsize, Ordering};

use super::calls::{await_exit, futex_wait, futex_wake};

/// The execution context of a thread whose stack the simulator has borrowed.
#[derive(Default)]
pub(super) struct Context {
    /// The saved stack pointer, with the registers on top; 0 until the stack is borrowed.
    top: AtomicUsize,
    /// Futex word: 1 once the stack is returned to its OS thread.
    returned: AtomicU32,
    /// Futex word: 1 once the OS thread is parked and its stack is available.
    parked: AtomicU32,
    /// The kernel thread id.
    thread: AtomicI32,
}

/// A finished thread, whose stack is returned after the switch away from it.
static FINISHED: AtomicPtr<Context> = AtomicPtr::new(std::ptr::null_mut());

/// Saves the current registers and switches to another stack. `fs` points to thread-local storage, and is set with a
/// system call because not every CPU can set it in user mode.
#[unsafe(naked)]
unsafe extern "C" fn switch_context(from: *const AtomicUsize, to: usize) {
    naked_asm!(
        "push rbp",
        "push rbx",
        "push r12",
        "push r13",
        "push r14",
        "push r15",
        "push qword ptr fs:[0]",
        "mov [rdi], rsp",
        "mov rsp, rsi",
        "pop rsi",
        "mov edi, 0x1002", // ARCH_SET_FS
        "mov eax, 158",    // SYS_arch_prctl
        "syscall",
        "pop r15",
        "pop r14",
        "pop r13",
        "pop r12",
        "pop rbx",
        "pop rbp",
        "ret",
    )
}

/// Saves the registers like a context switch, then blocks in the kernel, off the stack, until the stack is returned.
#[unsafe(naked)]
unsafe extern "C" fn save_and_park(
    top: *const AtomicUsize,
    returned: *const AtomicU32,
    parked: *const AtomicU32,
) {
    naked_asm!(
        "push rbp",
        "push rbx",
        "push r12",
        "push r13",
        "push r14",
        "push r15",
        "push qword ptr fs:[0]",
        "mov r12, rdi",
        "mov rbx, rsi",
        "mov [rdi], rsp",
        "mov dword ptr [rdx], 1",
        "mov rdi, rdx",
        "mov esi, 129", // FUTEX_WAKE, private
        "mov edx, 1",
        "mov eax, 202", // SYS_futex
        "syscall",
        "2:",
        "mov rdi, rbx",
        "mov esi, 128", // FUTEX_WAIT, private
        "xor edx, edx",
        "xor r10d, r10d",
        "mov eax, 202",
        "syscall",
        "cmp dword ptr [rbx], 0",
        "je 2b",
        "mov rsp, [r12]",
        "pop rsi",
        "pop r15",
        "pop r14",
        "pop r13",
        "pop r12",
        "pop rbx",
        "pop rbp",
        "ret",
    )
}

impl Context {
    /// Parks this OS thread and passes its stack to the simulator. Returns on the first OS thread once it is scheduled.
    /// This OS thread later resumes in `switch_and_exit`.
    pub(super) fn park(&self, thread: i32) {
        self.thread.store(thread, Ordering::Release);
        // SAFETY: contexts are never freed.
        unsafe { save_and_park(&self.top, &self.returned, &self.parked) };
    }

    /// Waits until the stack of a new thread is available.
    pub(super) fn await_parked(&self) {
        while self.parked.load(Ordering::Acquire) == 0 {
            futex_wait(&self.parked);
        }
    }

    /// Switches to another thread. Returns when this one is scheduled again.
    pub(super) fn switch_to(&self, next: &Context) {
        // SAFETY: `next` saved its context when it parked or last switched.
        unsafe { switch_context(&self.top, next.top.load(Ordering::Acquire)) };
        reap_finished();
    }

    /// Switches to another thread for the last time. Returns on the OS thread that owns this stack.
    pub(super) fn switch_and_exit(&'static self, next: &Context) {
        FINISHED.store(std::ptr::from_ref(self).cast_mut(), Ordering::Release);
        // SAFETY: as above.
        unsafe { switch_context(&self.top, next.top.load(Ordering::Acquire)) };
    }
}

/// Returns a finished thread's stack and waits for its exit, so that it frees its memory before any other thread
/// allocates. Must be called first after every context switch.
pub(super) fn reap_finished() {
    let finished = FINISHED.swap(std::ptr::null_mut(), Ordering::AcqRel);
    // SAFETY: contexts are never freed.
    if let Some(finished) = unsafe { finished.as_ref() } {
        finished.returned.store(1, Ordering::Release);
        futex_wake(&finished.returned);
        await_exit(finished.thread.load(Ordering::Acquire));
    }
}
