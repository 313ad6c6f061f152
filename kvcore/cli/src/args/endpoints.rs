//! The `--endpoints` and `--timeout` flags, and the retry policy of long-running commands.

use std::path::PathBuf;
use std::sync::Once;
use std::time::{Duration, Instant};

use clap::Args;
use kvcore::api::{
    CallOptions, Client, Error, Kind, Location, Reason, Result, SettingScope, Settings,
};

use super::credentials::Credentials;
use super::environment;
use super::seconds::Seconds;
use crate::logging;

const ENDPOINTS_VARIABLE: &str = "DISTKV_ENDPOINTS";
const DEFAULT_ENDPOINTS: &str = "127.0.0.1:7400";

/// Connection flags.
#[derive(Args)]
pub struct Target {
    /// Addresses of cluster members, as HOST:PORT or an http://, https:// or distkv:// URL; one reachable member is enough. Or the directory of a shared store
    #[arg(
        long,
        env = ENDPOINTS_VARIABLE,
        hide_env_values = true,
        value_name = "HOST:PORT,..",
        default_value = DEFAULT_ENDPOINTS
    )]
    endpoints: String,
    /// Timeout of the command, such as 5 or 250ms; applies per request if the command waits, watches or processes many keys
    #[arg(long, value_name = "DURATION", default_value = "5")]
    timeout: Seconds,
    #[command(flatten)]
    credentials: Credentials,
}

impl Target {
    /// As [`Credentials::read_secret_from_stdin`].
    pub fn read_secret_from_stdin(&mut self) -> Result<()> {
        self.credentials.read_secret_from_stdin()
    }

    /// The directory in `--endpoints`, if it has a node's data but is no shared store, as after a restore.
    pub fn stopped_directory(&self) -> Option<PathBuf> {
        Location::parse(&self.endpoints).ok()?.unshared_data_directory()
    }

    /// Returns a client, and call options with the remaining timeout.
    ///
    /// # Errors
    /// Those of [`Settings::connect`]; `InvalidArgument` for a log filter that does not parse.
    pub fn connect(&self) -> Result<(Client, CallOptions)> {
        logging::init("off,distkv::usage=warn")?;
        let timeout = Duration::from(self.timeout);
        let deadline = Instant::now() + timeout;
        let mut settings = Settings::new(SettingScope::Client);
        settings.set("timeout", timeout)?;
        self.credentials.apply(&mut settings)?;
        // Polling commands connect repeatedly.
        static WARNED: Once = Once::new();
        WARNED.call_once(environment::warn_of_misspelled);
        let endpoints = self.endpoints.as_str();
        if endpoints.trim().is_empty() {
            let message = format!(
                "--endpoints or {ENDPOINTS_VARIABLE} is empty; give the HOST:PORT of a node, or leave it out for {DEFAULT_ENDPOINTS}"
            );
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        // A mistyped path must not create a store, nor a stopped member's directory start its node.
        if Location::parse(endpoints)?.is_unshared_directory() {
            return Err(Error::new(
                Kind::InvalidArgument,
                "the directory in --endpoints is not a shared store; check the path, or give the HOST:PORT of a node",
            ));
        }
        let client = settings.connect(endpoints).wait()?;
        let remaining =
            deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        Ok((client, CallOptions { timeout: Some(remaining), ..CallOptions::default() }))
    }
}

/// How long a long-running command retries without a successful call.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between polls or retries.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Tolerates transient errors, which are expected while nodes join, leave or fail, for a limited time.
pub struct RetryWindow {
    last_success: Instant,
}

impl RetryWindow {
    pub fn start() -> RetryWindow {
        RetryWindow { last_success: Instant::now() }
    }

    /// Returns the call's value, or `None` if it should be retried.
    ///
    /// # Errors
    /// A non-retryable error, or any error after a minute without success.
    pub fn check<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Ok(result) => {
                self.last_success = Instant::now();
                Ok(Some(result))
            }
            Err(error)
                if error.kind().retryable()
                    && !error.is_for(Reason::SnapshotEnded)
                    && self.last_success.elapsed() < RETRY_TIMEOUT =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Repeats a call after transient errors.
///
/// # Errors
/// As [`RetryWindow::check`], counted from the start of this function.
pub fn retry<T>(mut call: impl FnMut() -> Result<T>) -> Result<T> {
    let mut retries = RetryWindow::start();
    loop {
        if let Some(result) = retries.check(call())? {
            return Ok(result);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::{Error, Kind};

    use super::*;

    #[test]
    fn only_transient_errors_are_retried_until_the_timeout() {
        let mut retries = RetryWindow::start();
        assert_eq!(retries.check(Ok(7)).unwrap(), Some(7));
        let unavailable = || Err::<u32, _>(Error::new(Kind::Unavailable, "no response"));
        assert_eq!(retries.check(unavailable()).unwrap(), None);
        let unknown = Err::<u32, _>(Error::new(Kind::NotFound, "no such node"));
        assert_eq!(retries.check(unknown).unwrap_err().kind(), Kind::NotFound);
        retries.last_success =
            Instant::now().checked_sub(RETRY_TIMEOUT).expect("a machine that is up for a minute");
        assert_eq!(retries.check(unavailable()).unwrap_err().kind(), Kind::Unavailable);
    }
}
