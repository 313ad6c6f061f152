//! `distkv watch`: prints the changes of a key or a prefix until it is stopped.

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use clap::{ArgGroup, Args};
use kvcore::api::{self, Kind, Result, WatchOptions};
use signal_hook::consts::{SIGINT, SIGTERM};

use super::kv::bytes;
use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::bulk::events;
use crate::bulk::sink::{self, Sink};
use crate::codec::Format;
use crate::signals::Listener;

/// How often an idle watch checks whether its pipe is closed.
const PIPE_CHECK: Duration = Duration::from_millis(250);

/// How long a signal waits for output that is blocked on a full pipe.
const FLUSH: Duration = Duration::from_secs(1);

/// Buffered events are written together, up to about this many bytes.
const WRITE_BYTES: usize = 64 * 1024;

#[derive(Args)]
#[command(group = ArgGroup::new("keys").required(true).args(["key", "prefix"]))]
pub struct Watch {
    /// The key to watch
    key: Option<OsString>,
    /// Watch all keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    /// First print the existing keys, in key order; ignored with --cursor
    #[arg(long)]
    initial: bool,
    /// Resume after the event with this cursor, printed by --json for the same key or prefix
    #[arg(long, allow_hyphen_values = true)]
    cursor: Option<String>,
    /// Print one `synced` event once the watch has caught up with the state at its start
    #[arg(long)]
    mark_synced: bool,
    /// Print one JSON object per line: event, key, value, revision, cursor; non-UTF-8 data as key_base64 or value_base64
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Watch {
    /// Prints events until a signal arrives or the pipe closes.
    ///
    /// # Errors
    /// Those of opening and reading the watch, and of [`Sink::write`].
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        let (client, call) = self.target.connect()?;
        let mut options = WatchOptions::default();
        options.key = self.key.map(bytes);
        options.prefix = self.prefix.map(bytes);
        options.initial = self.initial;
        options.mark_synced = self.mark_synced;
        options.cursor = self.cursor;
        options.timeout = call.timeout;
        let watch = client.watch(options).wait()?;

        let (printing, printed) = sync_channel::<()>(0);
        let signalled = watch.clone();
        let _listener = Listener::start(&[SIGINT, SIGTERM], move |_| {
            signalled.close();
            if printed.recv_timeout(FLUSH) == Err(RecvTimeoutError::Timeout) {
                signal_hook::low_level::exit(0);
            }
        })?;
        let outcome = print(&watch, if self.json { Format::Json } else { Format::Tsv });
        drop(printing);
        match outcome {
            Err(error) if error.kind() != Kind::Closed => Err(error),
            _ => Ok(ExitCode::SUCCESS),
        }
    }
}

fn print(watch: &api::Watch, format: Format) -> Result<()> {
    let mut output = Sink::lines(format);
    loop {
        let Some(event) = watch.recv_timeout(PIPE_CHECK)? else {
            if sink::is_closed(&io::stdout()) {
                return Ok(());
            }
            continue;
        };
        let mut text = Vec::new();
        events::write(format, &event, &mut text)?;
        // An error repeats at the next read, after these events are printed.
        while text.len() < WRITE_BYTES
            && let Ok(Some(event)) = watch.try_next()
        {
            events::write(format, &event, &mut text)?;
        }
        if !output.write(&text)? {
            return Ok(());
        }
    }
}
