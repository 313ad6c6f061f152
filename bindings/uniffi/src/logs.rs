//! The queue of log records, which a Kotlin or Swift thread drains.

use kvcore::api::{self, Logs};

use crate::call::guard;
use crate::error::CallError;
use crate::record::Export;

/// The severity of a record.
#[derive(Clone, Copy, Debug, uniffi::Enum)]
pub enum LogLevel {
    /// A failure.
    Error,
    /// Something that needs attention.
    Warning,
    /// A normal event.
    Info,
    /// Detail for diagnosis.
    Debug,
}

impl From<LogLevel> for api::LogLevel {
    fn from(level: LogLevel) -> Self {
        match level {
            LogLevel::Error => Self::Error,
            LogLevel::Warning => Self::Warn,
            LogLevel::Info => Self::Info,
            LogLevel::Debug => Self::Debug,
        }
    }
}

impl Export<LogLevel> for api::LogLevel {
    fn export(self) -> LogLevel {
        match self {
            Self::Error => LogLevel::Error,
            Self::Warn => LogLevel::Warning,
            Self::Info => LogLevel::Info,
            Self::Debug => LogLevel::Debug,
        }
    }
}

/// One log record.
#[derive(Clone, Debug, uniffi::Record)]
pub struct LogRecord {
    /// Its severity.
    pub level: LogLevel,
    /// The logger's name, such as `distkv.audit`.
    pub logger: String,
    /// The message and its fields.
    pub text: String,
}

impl From<api::LogRecord> for LogRecord {
    fn from(record: api::LogRecord) -> Self {
        LogRecord { level: record.level.export(), logger: record.logger, text: record.message }
    }
}

/// The receiver of the records of all nodes and clients in this process.
#[derive(uniffi::Object)]
pub struct LogsHandle(Logs);

#[uniffi::export]
impl LogsHandle {
    /// Captures records up to a level, and ends any earlier subscription.
    #[uniffi::constructor]
    pub fn subscribe(level: LogLevel) -> Result<LogsHandle, CallError> {
        Ok(LogsHandle(guard(|| Logs::subscribe(level.into()))?))
    }

    /// Blocks until the next record; none once the subscription has ended and the queue is empty.
    pub fn next_record(&self) -> Option<LogRecord> {
        self.0.next().map(LogRecord::from)
    }
}

/// Changes the most verbose level that is captured.
#[uniffi::export]
pub fn set_log_level(level: LogLevel) {
    Logs::set_level(level.into());
}

/// Ends the subscription. Its queued records can still be taken.
#[uniffi::export]
pub fn unsubscribe_logs() {
    Logs::unsubscribe();
}
