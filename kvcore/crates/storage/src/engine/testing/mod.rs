//! Test support for the engines.
//!
//! - `conformance`: the suite that every engine must pass.
//! - `conformance_runs`: its export and import tests.
//!
//! This file has the helpers that those and the tests of each engine share.

pub(super) mod conformance;
pub(super) mod conformance_runs;

use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use proptest::prelude::*;

use super::{Batch, Content, Engine, Family, Run};

/// How long an engine may take to catch up with earlier writes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Reports that the test cannot run on this machine. In CI that fails it, unless `name` is excused.
pub(super) fn skip(name: &str, reason: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scripts/skip.sh");
    assert!(Command::new(script).args([name, reason]).status().unwrap().success());
}

/// A batch with one pair of [`Family::Data`].
pub(super) fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Batch {
    let mut batch = Batch::new();
    batch.put(Family::Data, key, value);
    batch
}

fn write(engine: &dyn Engine, build: impl FnOnce(&mut Batch)) {
    let mut batch = Batch::new();
    build(&mut batch);
    engine.write_waiting(&batch, TIMEOUT).unwrap();
}

fn everything() -> Range<Vec<u8>> {
    vec![]..vec![0xFF; 64]
}

/// A small key space, so that keys collide and are prefixes of each other.
fn any_key() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop_oneof![Just(0_u8), Just(b'a'), Just(0xFF)], 0..4)
}

/// Bytes that do not compress, from a linear congruential generator.
pub(super) fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed;
    let next = || {
        state = state.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(1);
        state.to_be_bytes()[0]
    };
    std::iter::repeat_with(next).take(bytes).collect()
}

pub(super) fn file_path(run: &Run) -> &Path {
    match &run.content {
        Content::File { path, .. } => path,
        Content::Memory(_) => panic!("not a file"),
    }
}
