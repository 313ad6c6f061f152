//! The `--endpoints` and `--timeout` flags, and the retry policy of long-running commands.

use std::sync::Once;
use std::time::{Duration, Instant};

use clap::Args;
use kvcore::api::{CallOptions, Client, Error, Kind, Location, Result, SettingScope, Settings};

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
    /// A client, and what is left of the time for the call.
    ///
    /// # Errors
    /// Those of [`Settings::connect`]; `InvalidArgument` for a log filter that does not parse.
    pub fn connect(&self) -> Result<(Client, CallOptions)> {
        logging::begin("off,distkv::usage=warn")?;
        let timeout = Duration::from(self.timeout);
        let until = Instant::now() + timeout;
        let mut settings = Settings::new(SettingScope::Client);
        settings.set("timeout", timeout)?;
        self.credentials.apply(&mut settings)?;
        // clap takes an empty variable for a value.
        let unset = self.endpoints.is_empty()
            && std::env::var_os(ENDPOINTS_VARIABLE).is_some_and(|value| value.is_empty());
        // Commands that wait connect again and again.
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            environment::warn_of_misspelt();
            if unset {
                tracing::warn!(target: "distkv::usage", "{ENDPOINTS_VARIABLE} is empty, so this connects to {DEFAULT_ENDPOINTS}");
            }
        });
        let endpoints = if unset { DEFAULT_ENDPOINTS } else { self.endpoints.as_str() };
        // A mistyped path must not create a store, nor a stopped member's directory start its node.
        if Location::parse(endpoints)?.is_unshared_directory() {
            return Err(Error::new(
                Kind::InvalidArgument,
                "the directory in --endpoints is not a shared store; check the path, or give the HOST:PORT of a node",
            ));
        }
        let client = settings.connect(endpoints).wait()?;
        let left = until.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        Ok((client, CallOptions { timeout: Some(left), ..CallOptions::default() }))
    }
}

/// How long a command that waits, watches or goes through many keys goes on asking while nobody answers.
const SILENCE: Duration = Duration::from_secs(60);

/// How often such a command asks.
pub const PERIOD: Duration = Duration::from_millis(500);

/// What a command hears that asks the same again and again. While nodes come, go and die one call or
/// another fails, which says nothing about what the command waits for, or has before it.
pub struct Hearing {
    last: Instant,
}

impl Hearing {
    /// Begins now.
    pub fn begin() -> Hearing {
        Hearing { last: Instant::now() }
    }

    /// The answer; None for a failure after which it is worth asking again.
    ///
    /// # Errors
    /// A failure of another kind, or one when nobody has answered for a minute.
    pub fn of<T>(&mut self, answer: Result<T>) -> Result<Option<T>> {
        match answer {
            Ok(answer) => {
                self.last = Instant::now();
                Ok(Some(answer))
            }
            Err(error) if error.kind().retryable() && self.last.elapsed() < SILENCE => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Repeats a call after transient errors.
///
/// # Errors
/// As [`Hearing::of`], counted from the start of this function.
pub fn retry<T>(mut call: impl FnMut() -> Result<T>) -> Result<T> {
    let mut hearing = Hearing::begin();
    loop {
        if let Some(answer) = hearing.of(call())? {
            return Ok(answer);
        }
        std::thread::sleep(PERIOD);
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::{Error, Kind};

    use super::*;

    #[test]
    fn only_what_may_pass_is_not_heard() {
        let mut hearing = Hearing::begin();
        assert_eq!(hearing.of(Ok(7)).unwrap(), Some(7));
        let nobody = || Err::<u32, _>(Error::new(Kind::Unavailable, "nobody answers"));
        assert_eq!(hearing.of(nobody()).unwrap(), None);
        let unknown = Err::<u32, _>(Error::new(Kind::NotFound, "no such node"));
        assert_eq!(hearing.of(unknown).unwrap_err().kind(), Kind::NotFound);
        hearing.last =
            Instant::now().checked_sub(SILENCE).expect("a machine that is up for a minute");
        assert_eq!(hearing.of(nobody()).unwrap_err().kind(), Kind::Unavailable);
    }
}
