//! Runs many threads on one OS thread by switching stacks. Uses `unsafe`.
//!
//! libc creates each thread normally. The thread hands its stack and thread-local storage to the simulator and
//! sleeps in the kernel. The first thread runs them all, and switches stacks when one blocks. This is much
//! cheaper than a kernel context switch and independent of system load. A finished thread gets its stack and
//! storage back and exits normally.

use std::arch::naked_asm;
use std::sync::atomic::{AtomicI32, AtomicPtr, AtomicU32, AtomicUsize, Ordering};

use super::calls::{await_end, sleep_on, wake_from};

/// A stack that is lent.
#[derive(Default)]
pub(super) struct Lent {
    /// Where it ends, with the registers on top; 0 as long as it is not lent.
    top: AtomicUsize,
    /// Whether it was given back.
    back: AtomicU32,
    /// Whether it is lent: for those who wait for that.
    lent: AtomicU32,
    /// The thread, as the kernel knows it.
    thread: AtomicI32,
}

/// Whose stack is to be given back as soon as nobody runs on it any more.
static LEFT: AtomicPtr<Lent> = AtomicPtr::new(std::ptr::null_mut());

/// Saves the registers of who runs, and goes on with somebody else. The thread-local variables lie where `fs` points to,
/// which only the kernel can set on every processor.
#[unsafe(naked)]
unsafe extern "C" fn change(from: *const AtomicUsize, to: usize) {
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

/// Saves the registers as `change` does, and sleeps in the kernel, which touches no stack, until all is given back.
#[unsafe(naked)]
unsafe extern "C" fn lend_to(
    top: *const AtomicUsize,
    back: *const AtomicU32,
    lent: *const AtomicU32,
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

impl Lent {
    /// Lends the stack of this thread, which the kernel knows by that number. Returns on the first thread, when it is this one's turn; and a second time on this
    /// one, from `give_back`.
    pub(super) fn lend(&self, thread: i32) {
        self.thread.store(thread, Ordering::Release);
        // SAFETY: whoever is lent to a machine lives as long as the process.
        unsafe { lend_to(&self.top, &self.back, &self.lent) };
    }

    /// Waits until a new thread has lent its stack.
    pub(super) fn await_lent(&self) {
        while self.lent.load(Ordering::Acquire) == 0 {
            sleep_on(&self.lent);
        }
    }

    /// Goes on with another thread; returns when it is this one's turn again.
    pub(super) fn pass_on(&self, next: &Lent) {
        // SAFETY: the other one has lent its stack, or has passed on itself.
        unsafe { change(&self.top, next.top.load(Ordering::Acquire)) };
        settle();
    }

    /// Goes on with another thread for good; returns on the thread whose stack this is.
    pub(super) fn give_back(&'static self, next: &Lent) {
        LEFT.store(std::ptr::from_ref(self).cast_mut(), Ordering::Release);
        // SAFETY: as above.
        unsafe { change(&self.top, next.top.load(Ordering::Acquire)) };
    }
}

/// Gives back the stack that was left for good, and waits until its thread has ended: what that frees, it frees before
/// anybody else takes memory. To be called first whenever a turn begins.
pub(super) fn settle() {
    let left = LEFT.swap(std::ptr::null_mut(), Ordering::AcqRel);
    // SAFETY: whoever is lent to a machine lives as long as the process.
    if let Some(left) = unsafe { left.as_ref() } {
        left.back.store(1, Ordering::Release);
        wake_from(&left.back);
        await_end(left.thread.load(Ordering::Acquire));
    }
}
