//! Keeps openraft's events out of the host's log.
//!
//! openraft logs every step at `INFO`, and the expected results of a peer's restart at `ERROR`. The core logs what an
//! operator needs. All of openraft runs on the library's threads, so these get a subscriber that forwards the rest.

use std::cell::Cell;
use std::sync::OnceLock;

use tracing::dispatcher::{self, DefaultGuard, Dispatch};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber, enabled};

thread_local! {
    static GUARD: Cell<Option<DefaultGuard>> = const { Cell::new(None) };
}

/// Which levels the host's subscriber accepts from a target, most severe first.
macro_rules! levels {
    ($target:literal) => {
        [
            enabled!(target: $target, Level::ERROR),
            enabled!(target: $target, Level::WARN),
            enabled!(target: $target, Level::INFO),
            enabled!(target: $target, Level::DEBUG),
        ]
    };
}

/// Filters the events of a new thread, unless the host has given openraft a level of its own.
pub(super) fn hide_openraft() {
    // Creating one re-evaluates every callsite of the process, and the global subscriber can be set only once.
    static FILTERED: OnceLock<Dispatch> = OnceLock::new();
    let wanted = levels!("openraft");
    if wanted.contains(&true) && wanted == levels!("any other target") {
        let host = dispatcher::get_default(Dispatch::clone);
        let filtered = FILTERED.get_or_init(|| Dispatch::new(Filtered(host)));
        GUARD.set(Some(dispatcher::set_default(filtered)));
    }
}

struct Filtered(Dispatch);

fn is_hidden(metadata: &Metadata<'_>) -> bool {
    metadata.target().starts_with("openraft")
}

impl Subscriber for Filtered {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_hidden(metadata) { Interest::never() } else { self.0.register_callsite(metadata) }
    }

    /// Does not raise the process's maximum level, which already includes that of the host's subscriber.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::OFF)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        !is_hidden(metadata) && self.0.enabled(metadata)
    }

    fn event(&self, event: &Event<'_>) {
        self.0.event(event);
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.new_span(span)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.0.record(span, values);
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        self.0.record_follows_from(span, follows);
    }

    fn enter(&self, span: &Id) {
        self.0.enter(span);
    }

    fn exit(&self, span: &Id) {
        self.0.exit(span);
    }

    fn clone_span(&self, span: &Id) -> Id {
        self.0.clone_span(span)
    }

    fn try_close(&self, span: Id) -> bool {
        self.0.try_close(span)
    }
}
