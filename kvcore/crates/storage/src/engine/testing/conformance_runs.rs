//! Conformance tests for export and import, which need two engines.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::{Error, Kind};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use tempfile::tempdir;

use super::{TIMEOUT, any_key, everything, file_path, noise, write};
use crate::engine::{Batch, Content, Engine, Family, Ranges, Run};

type Open<'a> = &'a dyn Fn() -> Arc<dyn Engine>;
type Pairs = Vec<(Family, Bytes, Bytes)>;

const BOTH: [Family; 2] = [Family::Data, Family::Meta];

/// Runs every check, on new engines that `open` makes.
pub(crate) fn suite(open: Open<'_>) {
    type Check = (&'static str, fn(Open<'_>));
    let checks: &[Check] = &[
        ("an export can be imported", round_trip),
        ("empty ranges can be imported", empty_ranges),
        ("an export ignores later writes", export_is_isolated),
        ("an import is visible only to later views", import_is_isolated),
        ("an import can be repeated", import_repeats),
        ("an import is durable when it is flushed", import_is_durable),
        ("an import calls back after validation", import_calls_back_after_validation),
        ("invalid runs are rejected", invalid_runs),
    ];
    for (name, check) in checks {
        println!("check: {name}");
        check(open);
    }
    println!("check: random ranges against a model");
    model(open);
}

fn bounds(start: &[u8], end: &[u8]) -> Range<Vec<u8>> {
    start.to_vec()..end.to_vec()
}

/// The ranges that most checks transfer.
fn test_ranges() -> Ranges {
    vec![(Family::Data, bounds(b"m", b"n")), (Family::Meta, bounds(b"m", b"n"))]
}

fn put(engine: &dyn Engine, pairs: &[(Family, &[u8], &[u8])]) {
    write(engine, |batch| {
        for (family, key, value) in pairs {
            batch.put(*family, key, value);
        }
    });
}

fn all(engine: &dyn Engine) -> Pairs {
    let view = engine.view().unwrap();
    let scan = |family| {
        let pairs = view.scan(family, everything(), false, usize::MAX, usize::MAX).unwrap();
        pairs.into_iter().map(move |(key, value)| (family, key, value))
    };
    BOTH.into_iter().flat_map(scan).collect()
}

fn inside(ranges: &Ranges, family: Family, key: &[u8]) -> bool {
    ranges.iter().any(|(of, range)| *of == family && *range.start <= *key && *key < *range.end)
}

fn export(engine: &dyn Engine, ranges: &Ranges, dir: &Path) -> Vec<Run> {
    let runs = engine.export(engine.view().unwrap(), ranges.clone(), dir);
    runs.collect::<Result<_, _>>().unwrap()
}

/// An engine with varied pairs inside the test ranges, and some outside.
fn source(open: Open<'_>) -> Arc<dyn Engine> {
    let engine = open();
    put(
        engine.as_ref(),
        &[
            (Family::Data, b"l\xFF\xFF", b"just below"),
            (Family::Data, b"m", b"the first"),
            (Family::Data, b"m\0", b""),
            (Family::Data, b"m\0\0\xFF", b"binary"),
            (Family::Data, b"m deleted", b"by the next batch"),
            (Family::Data, b"m\xFF\xFF\xFF", b"the last"),
            (Family::Data, b"n", b"just above"),
            (Family::Meta, b"m", b"meta"),
            (Family::Meta, b"z", b"meta outside"),
        ],
    );
    let mut batch = Batch::new();
    batch.delete(Family::Data, "m deleted");
    batch.put(Family::Data, "m largest", noise(1, 8 * 1024 * 1024));
    for number in 0..2_500_u32 {
        let key = [b"m many ".as_slice(), &number.to_be_bytes()].concat();
        batch.put(Family::Data, key, noise(number.into(), 1_000));
    }
    engine.write_waiting(&batch, TIMEOUT).unwrap();
    engine
}

/// An engine with different pairs in and around the test ranges.
fn target(open: Open<'_>) -> Arc<dyn Engine> {
    let engine = open();
    let old: &[(Family, &[u8], &[u8])] = &[
        (Family::Data, b"a", b"stays"),
        (Family::Data, b"l\xFF", b"stays"),
        (Family::Data, b"m\0", b"replaced"),
        (Family::Data, b"m old", b"gone"),
        (Family::Data, b"n", b"stays"),
        (Family::Meta, b"m old", b"gone"),
        (Family::Meta, b"n", b"stays"),
    ];
    put(engine.as_ref(), old);
    engine.flush().unwrap();
    put(engine.as_ref(), &[(Family::Data, b"m older", b"gone, and never flushed")]);
    engine
}

fn last() -> Batch {
    let mut last = Batch::new();
    last.put(Family::Meta, "m last", "put last");
    last.put(Family::Meta, "y", "put last, outside");
    last
}

/// The expected contents of the target after the import.
fn merged(source: &Pairs, target: &Pairs, ranges: &Ranges, last: &Batch) -> Pairs {
    let kept = target.iter().filter(|(family, key, _)| !inside(ranges, *family, key));
    let imported = source.iter().filter(|(family, key, _)| inside(ranges, *family, key));
    let pairs = kept.chain(imported).map(|(family, key, value)| ((*family, key.clone()), value));
    let mut merged: BTreeMap<_, _> = pairs.map(|(key, value)| (key, value.clone())).collect();
    for operation in last.operations() {
        let crate::engine::Operation::Put { family, key, value } = operation else { continue };
        let [key, value] = [key, value].map(Bytes::copy_from_slice);
        merged.insert((family, key), value);
    }
    merged.into_iter().map(|((family, key), value)| (family, key, value)).collect()
}

fn contents(runs: &[Run]) -> Vec<Bytes> {
    let read = |run: &Run| match &run.content {
        Content::File { path, .. } => Bytes::from(fs::read(path).unwrap()),
        Content::Memory(bytes) => bytes.clone(),
    };
    runs.iter().map(read).collect()
}

fn round_trip(open: Open<'_>) {
    let source = source(open);
    let target = target(open);
    let dir = tempdir().unwrap();
    let expected = merged(&all(source.as_ref()), &all(target.as_ref()), &test_ranges(), &last());
    let mut runs = export(source.as_ref(), &test_ranges(), dir.path());
    assert!(runs.len() > 1, "{runs:?}");
    assert!(runs.iter().map(Run::bytes).sum::<u64>() > 10_000_000);
    let before = contents(&runs);
    for (run, content) in runs.iter().zip(&before) {
        assert_eq!(run.bytes(), content.len() as u64);
    }
    runs.reverse(); // The order does not matter.
    target.import(&test_ranges(), &runs, &last()).unwrap();
    assert!(all(target.as_ref()) == expected, "unexpected pairs");
    runs.reverse();
    assert!(contents(&runs) == before, "the runs have changed");
    // The caller owns the files and may remove them.
    drop(dir);
    assert!(all(target.as_ref()) == expected);
    let missing = target.get(Family::Data, b"m old").unwrap();
    assert_eq!(missing, None);
    put(target.as_ref(), &[(Family::Data, b"m old", b"new")]);
    assert_eq!(target.get(Family::Data, b"m old").unwrap().unwrap(), "new");
}

fn empty_ranges(open: Open<'_>) {
    let target = target(open);
    let dir = tempdir().unwrap();
    let empty = open();
    let mut ranges = test_ranges();
    ranges.push((Family::Data, bounds(b"x", b"x")));
    ranges.push((Family::Data, bounds(b"z", b"y")));
    assert_eq!(export(empty.as_ref(), &ranges, dir.path()), []);
    let expected = merged(&Vec::new(), &all(target.as_ref()), &test_ranges(), &Batch::new());
    target.import(&ranges, &[], &Batch::new()).unwrap();
    assert_eq!(all(target.as_ref()), expected);
    target.import(&[], &[], &last()).unwrap();
    assert_eq!(target.get(Family::Meta, b"y").unwrap().unwrap(), "put last, outside");
    empty.import(&ranges, &[], &Batch::new()).unwrap();
    assert_eq!(all(empty.as_ref()), []);
}

fn export_is_isolated(open: Open<'_>) {
    let source = source(open);
    let target = open();
    let dir = tempdir().unwrap();
    let expected = merged(&all(source.as_ref()), &Vec::new(), &test_ranges(), &Batch::new());
    let mut runs = source.export(source.view().unwrap(), test_ranges(), dir.path());
    let mut exported = vec![runs.next().unwrap().unwrap()];
    put(
        source.as_ref(),
        &[
            (Family::Data, b"m", b"changed"),
            (Family::Data, b"m new", b"new"),
            (Family::Meta, b"m", b"changed"),
        ],
    );
    source.flush().unwrap();
    write(source.as_ref(), |batch| batch.delete_range(Family::Data, bounds(b"m many", b"n")));
    source.flush().unwrap();
    exported.extend(runs.map(|run| run.unwrap()));
    target.import(&test_ranges(), &exported, &Batch::new()).unwrap();
    assert!(all(target.as_ref()) == expected, "the export differs from the view");
}

fn import_is_isolated(open: Open<'_>) {
    let source = source(open);
    let target = target(open);
    let dir = tempdir().unwrap();
    let view = target.view().unwrap();
    let runs = export(source.as_ref(), &test_ranges(), dir.path());
    target.import(&test_ranges(), &runs, &last()).unwrap();
    let old = view.scan(Family::Data, bounds(b"m", b"n"), false, usize::MAX, usize::MAX).unwrap();
    let keys: Vec<_> = old.iter().map(|(key, _)| key.as_ref()).collect();
    assert_eq!(keys, [b"m\0".as_slice(), b"m old", b"m older"]);
    assert_eq!(old[0].1, "replaced");
    assert_eq!(view.get(Family::Meta, b"y").unwrap(), None);
    assert_eq!(target.get(Family::Data, b"m\0").unwrap().unwrap(), "");
}

fn import_repeats(open: Open<'_>) {
    let source = source(open);
    let target = target(open);
    let dir = tempdir().unwrap();
    let expected = merged(&all(source.as_ref()), &all(target.as_ref()), &test_ranges(), &last());
    let runs = export(source.as_ref(), &test_ranges(), dir.path());
    for _ in 0..3 {
        target.import(&test_ranges(), &runs, &last()).unwrap();
        assert!(all(target.as_ref()) == expected, "unexpected pairs");
        // Simulate an interrupted import.
        put(target.as_ref(), &[(Family::Data, b"m", b"half"), (Family::Meta, b"m\xFF", b"half")]);
    }
    let again = export(target.as_ref(), &test_ranges(), dir.path());
    let other = open();
    other.import(&test_ranges(), &again, &Batch::new()).unwrap();
    assert_eq!(other.get(Family::Data, b"m").unwrap().unwrap(), "half");
    assert_eq!(other.get(Family::Meta, b"m last").unwrap().unwrap(), "put last");
    // The second export into the same directory did not overwrite the imported files.
    assert_eq!(target.get(Family::Data, b"m").unwrap().unwrap(), "half");
    let largest = target.get(Family::Data, b"m largest").unwrap().unwrap();
    assert!(largest == noise(1, 8 * 1024 * 1024), "an imported value has changed");
}

fn import_is_durable(open: Open<'_>) {
    let source = source(open);
    let target = target(open);
    let dir = tempdir().unwrap();
    let runs = export(source.as_ref(), &test_ranges(), dir.path());
    target.import(&test_ranges(), &runs, &last()).unwrap();
    target.flush().unwrap();
    let persisted = |family, key: &[u8]| target.get_persisted(family, key).unwrap();
    assert_eq!(persisted(Family::Data, b"m").unwrap(), "the first");
    assert_eq!(persisted(Family::Data, b"m old"), None);
    assert_eq!(persisted(Family::Meta, b"m last").unwrap(), "put last");
}

fn import_calls_back_after_validation(open: Open<'_>) {
    let source = source(open);
    let target = target(open);
    let dir = tempdir().unwrap();
    let before = all(target.as_ref());
    let runs = export(source.as_ref(), &test_ranges(), dir.path());
    let refused = target.import_after(&test_ranges(), &runs, &last(), &|| {
        assert!(all(target.as_ref()) == before, "modified before the callback");
        Err(Error::new(Kind::StorageFull, "not now"))
    });
    assert_eq!(refused.unwrap_err().kind(), Kind::StorageFull);
    assert!(all(target.as_ref()) == before, "something has changed");
    let twice = [runs.as_slice(), runs.as_slice()].concat();
    let overlapping =
        target.import_after(&test_ranges(), &twice, &last(), &|| panic!("they overlap"));
    assert_eq!(overlapping.unwrap_err().kind(), Kind::Corruption);
}

/// A run whose content is changed, under another name if it is a file.
fn changed(run: &Run, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> Run {
    let mut bytes = contents(std::slice::from_ref(run)).remove(0).to_vec();
    change(&mut bytes);
    let content = match &run.content {
        Content::File { path, .. } => {
            let path = path.with_file_name(name);
            fs::write(&path, &bytes).unwrap();
            Content::File { path, bytes: bytes.len() as u64 }
        }
        Content::Memory(_) => Content::Memory(bytes.into()),
    };
    Run { family: run.family, content }
}

fn invalid_runs(open: Open<'_>) {
    let source = source(open);
    let target = target(open);
    let dir = tempdir().unwrap();
    let before = all(target.as_ref());
    let refused = |what: &str, ranges: &Ranges, runs: &[Run]| {
        let error = target.import(ranges, runs, &last()).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption, "{what}: {error:?}");
        println!("  {what}: {error}");
        assert!(all(target.as_ref()) == before, "{what}: something has changed");
    };
    let mut runs = export(source.as_ref(), &test_ranges(), dir.path());
    runs.sort_by_key(|run| std::cmp::Reverse(run.bytes()));
    let with = |run: Run| [&runs[1..], &[run]].concat();
    let run = &runs[0];

    let length = run.bytes() as usize;
    for at in [0, 100, length / 2, length - 20] {
        let corrupt = changed(run, "flipped", |bytes| bytes[at] ^= 1);
        refused(&format!("a flipped bit at {at}"), &test_ranges(), &with(corrupt));
    }
    for left in [0, 3, length / 2, length - 1] {
        let corrupt = changed(run, "cut", |bytes| bytes.truncate(left));
        refused(&format!("only {left} bytes"), &test_ranges(), &with(corrupt));
    }
    refused("more bytes", &test_ranges(), &with(changed(run, "longer", |bytes| bytes.push(0))));
    let foreign = changed(run, "foreign", |bytes| *bytes = noise(9, 10_000));
    refused("noise", &test_ranges(), &with(foreign));

    let narrow = vec![(Family::Data, bounds(b"m", b"m z")), test_ranges().remove(1)];
    refused("a key after the range", &narrow, &runs);
    let narrow = vec![(Family::Data, bounds(b"m\0", b"n")), test_ranges().remove(1)];
    refused("a key before the range", &narrow, &runs);
    let gap = vec![
        (Family::Data, bounds(b"m", b"m largest")),
        (Family::Data, bounds(b"m largest\0", b"n")),
        test_ranges().remove(1),
    ];
    refused("a key between the ranges", &gap, &runs);
    refused("a range of the other family", &test_ranges()[1..].to_vec(), &runs);
    refused("the same run twice", &test_ranges(), &[&runs[..], &runs[..1]].concat());

    let other_kind = match &run.content {
        Content::File { .. } => Content::Memory(Bytes::from(fs::read(file_path(run)).unwrap())),
        Content::Memory(bytes) => {
            let path = dir.path().join("file");
            fs::write(&path, bytes).unwrap();
            Content::File { path, bytes: bytes.len() as u64 }
        }
    };
    let other = Run { family: run.family, content: other_kind };
    refused("snapshot is from a different engine type", &test_ranges(), &with(other));
    let missing = Content::File { path: dir.path().join("missing"), bytes: 10 };
    refused("a missing file", &test_ranges(), &with(Run { family: run.family, content: missing }));
    target.import(&test_ranges(), &runs, &last()).unwrap();
}

fn any_pairs() -> impl Strategy<Value = Vec<(bool, Vec<u8>, Vec<u8>)>> {
    vec((any::<bool>(), any_key(), vec(any::<u8>(), 0..8)), 0..30)
}

fn model(open: Open<'_>) {
    // Ranges between neighbouring bounds do not overlap.
    let parts = (vec(any_key(), 0..6), vec(any_key(), 0..4));
    let mut runner =
        TestRunner::new(Config { cases: 16, failure_persistence: None, ..Config::default() });
    runner
        .run(&(any_pairs(), any_pairs(), parts), |(source_pairs, target_pairs, (data, meta))| {
            let source = open();
            let target = open();
            let dir = tempdir().unwrap();
            for (engine, pairs) in [(&source, &source_pairs), (&target, &target_pairs)] {
                let mut batch = Batch::new();
                for (data, key, value) in pairs {
                    let family = if *data { Family::Data } else { Family::Meta };
                    batch.put(family, key.clone(), value.clone());
                }
                engine.write_waiting(&batch, TIMEOUT).unwrap();
            }
            let mut ranges = Ranges::new();
            for (family, mut bounds) in [(Family::Data, data), (Family::Meta, meta)] {
                bounds.sort();
                let pairs = bounds.chunks_exact(2);
                ranges.extend(pairs.map(|pair| (family, pair[0].clone()..pair[1].clone())));
            }
            let expected =
                merged(&all(source.as_ref()), &all(target.as_ref()), &ranges, &Batch::new());
            let runs = export(source.as_ref(), &ranges, dir.path());
            target.import(&ranges, &runs, &Batch::new()).unwrap();
            prop_assert_eq!(all(target.as_ref()), expected);
            Ok(())
        })
        .unwrap();
}
