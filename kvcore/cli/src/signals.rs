//! Receives signals on a thread.

use std::ffi::c_int;
use std::io;
use std::thread::{self, JoinHandle};

use kvcore::api::{Error, Result};
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use signal_hook::iterator::{Handle, SignalsInfo};

/// A signal that this process received.
#[derive(Clone, Copy)]
pub struct Received {
    pub number: c_int,
    /// Whether the kernel sent it, as for Ctrl-C, and not another process.
    pub from_kernel: bool,
}

/// The receiving thread; dropping this stops it.
pub struct Listener {
    signals: Handle,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    /// Calls `handler` for each of these signals.
    ///
    /// # Errors
    /// `Internal` if the handlers cannot be installed.
    pub fn start(
        numbers: &[c_int],
        mut handler: impl FnMut(Received) + Send + 'static,
    ) -> Result<Listener> {
        let failed =
            |error: io::Error| Error::internal("cannot install signal handlers").because(error);
        let mut received = SignalsInfo::<WithRawSiginfo>::new(numbers).map_err(failed)?;
        let signals = received.handle();
        let receive = move || {
            for info in received.forever() {
                handler(Received {
                    number: info.si_signo,
                    from_kernel: crate::platform::is_from_kernel(&info),
                });
            }
        };
        let thread =
            thread::Builder::new().name("signals".into()).spawn(receive).map_err(failed)?;
        Ok(Listener { signals, thread: Some(thread) })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.signals.close();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the signal handling thread panicked");
        }
    }
}
