//! The text and JSON forms of a log record. Either is one line without control characters.

use std::fmt;

use clap::ValueEnum;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::terminal;

/// The value of `--log-format`.
#[derive(Clone, Copy, Debug, Default, PartialEq, ValueEnum)]
pub enum LogFormat {
    #[default]
    Text,
    Json,
}

impl LogFormat {
    /// Escapes the control characters of a formatted record, and ends it with a newline.
    pub(super) fn line(self, record: &str) -> String {
        let mut line = String::with_capacity(record.len() + 1);
        for c in record.strip_suffix('\n').unwrap_or(record).chars() {
            let control = if *terminal::STDERR { terminal::is_control(c) } else { c.is_control() };
            match self {
                _ if !control && !matches!(c, '\u{2028}' | '\u{2029}') => line.push(c),
                LogFormat::Text => line.extend(c.escape_default()),
                LogFormat::Json => line.push_str(&format!("\\u{:04x}", u32::from(c))),
            }
        }
        line + "\n"
    }

    /// The line for a message of the program that no filter may hide.
    pub(super) fn notice(self, level: Level, message: &str) -> String {
        match self {
            LogFormat::Text => self.line(message),
            LogFormat::Json => {
                let mut fields = Fields::default();
                fields.insert("message", message);
                self.line(&fields.into_json(level, "distkv"))
            }
        }
    }
}

/// Formats an event as a flat object: `timestamp`, `level`, `target`, `message` and the event's fields.
pub(super) struct Json;

impl<S, N> FormatEvent<S, N> for Json
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let Some(span) = context.parent_span() {
            fields.insert("span", span.name());
        }
        let metadata = event.metadata();
        writer.write_str(&fields.into_json(*metadata.level(), metadata.target()))
    }
}

#[derive(Default)]
struct Fields(Map<String, Value>);

impl Fields {
    fn insert(&mut self, name: &str, value: impl Into<Value>) {
        // Events have fields such as a feature `level` or a replication `target`.
        if let Some(displaced) = self.0.insert(name.to_owned(), value.into()) {
            self.0.insert(format!("field_{name}"), displaced);
        }
    }

    fn into_json(mut self, level: Level, target: &str) -> String {
        let mut timestamp = String::new();
        SystemTime.format_time(&mut Writer::new(&mut timestamp)).unwrap_or_default();
        self.insert("timestamp", timestamp);
        self.insert("level", level.as_str());
        self.insert("target", target);
        Value::Object(self.0).to_string()
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.insert(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.insert(field.name(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let message = "ä\n\u{1b}[2J\u{9b}";
        assert_eq!(LogFormat::Text.line(message), "ä\\n\\u{1b}[2J\\u{9b}\n");
        let line = LogFormat::Json.notice(Level::WARN, message);
        assert_eq!(line.matches(char::is_control).count(), 1);
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["message"], message);
    }
}
