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
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_core::Kind;
use tracing_core::callsite::DefaultCallsite;
use tracing_core::span::Current;

thread_local! {
    static GUARD: Cell<Option<DefaultGuard>> = const { Cell::new(None) };
}

/// The interest of a subscriber in each level of a target: whether it never or always wants it. `enabled!` would leave
/// its answer in per-layer filters, which apply it to the thread's next event.
macro_rules! interests {
    ($subscriber:expr, $target:literal) => {
        interests!($subscriber, $target, ERROR WARN INFO DEBUG TRACE)
    };
    ($subscriber:expr, $target:literal, $($level:ident)*) => {
        [$({
            static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
            static METADATA: Metadata<'static> = tracing_core::metadata! {
                name: "probe",
                target: $target,
                level: Level::$level,
                fields: &["message"],
                callsite: &CALLSITE,
                kind: Kind::EVENT,
            };
            let interest = $subscriber.register_callsite(&METADATA);
            (interest.is_never(), interest.is_always())
        }),*]
    };
}

/// Filters the events of a new thread, unless the host has given openraft a level of its own.
pub(super) fn hide_openraft() {
    // Creating one re-evaluates every callsite of the process, and the global subscriber can be set only once.
    static FILTERED: OnceLock<Dispatch> = OnceLock::new();
    let host = dispatcher::get_default(Dispatch::clone);
    let wanted = interests!(host, "openraft");
    if wanted.iter().any(|(never, _)| !never) && wanted == interests!(host, "any other target") {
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

    fn current_span(&self) -> Current {
        self.0.current_span()
    }

    fn clone_span(&self, span: &Id) -> Id {
        self.0.clone_span(span)
    }

    fn try_close(&self, span: Id) -> bool {
        self.0.try_close(span)
    }
}
