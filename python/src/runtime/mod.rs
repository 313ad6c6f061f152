//! Integrates the core's threads and operations with the Python interpreter.
//!
//! - `wait` blocks without the GIL. `bridge` (asyncio) and `gevent` are woken through `wakeup` instead.
//! - `handle` makes closing safe from any thread, after a fork and at interpreter exit.
//! - `errors` and `logs` turn errors, panics and log records into their Python forms.
//! - `interpreter`, `process_exit` and `thread_exit` cover subinterpreters and abrupt exits.
//! - `sigterm` drains ephemeral nodes before the program gets that signal.

pub mod bridge;
pub mod errors;
pub mod gevent;
pub mod handle;
pub mod interpreter;
pub mod logs;
pub mod process_exit;
pub mod sigterm;
#[cfg(target_env = "gnu")]
mod thread_exit;
pub mod wait;
mod wakeup;
