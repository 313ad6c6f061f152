//! Fuzzes the parsers of `distkv load`. The first byte selects the flags, and the rest is the file.

use std::io::{self, Read};

use distkv_standalone::fuzzing::{Format, Record, dump, load};
use kvcore_types::Kind;

use crate::Input;

const FLAGS: [&[&str]; 10] = [
    &[],
    &["--format=tsv"],
    &["--format=csv"],
    &["--format=etcd"],
    &["--format=consul"],
    &["--skip-rows=1", "--key-column=key", "--value-column=value"],
    &["--header", "--no-escapes", "--trim"],
    &["--encoding=windows-1252"],
    &["--encoding=utf-16be"],
    &["--format=tsv", "--cr=keep", "--bom=keep"],
];

/// Checks that parsing does not depend on read sizes, and that both the parsed records and arbitrary bytes round-trip
/// through dump and load.
pub fn import(input: &[u8]) {
    let mut input = Input::new(input);
    let flags = FLAGS.get(usize::from(input.byte()) % FLAGS.len()).unwrap();
    let file = input.rest();

    let (parsed, outcome) = load(flags, file);
    let outcome = outcome.map_err(|error| (error.kind(), error.to_string()));
    assert!(matches!(outcome, Ok(_) | Err((Kind::InvalidArgument, _))), "{outcome:?}");
    assert!(parsed.offsets.is_sorted_by(|earlier, later| earlier < later));

    let (bytewise, other) = load(flags, Bytewise(file));
    assert_eq!(outcome, other.map_err(|error| (error.kind(), error.to_string())));
    assert_eq!(parsed, bytewise);

    let mut records = parsed.records;
    if !file.is_empty() {
        records.insert(0, Record::new(file.to_vec(), file.to_vec()));
    }
    for (format, flags) in
        [(Format::Json, &[][..]), (Format::Tsv, &["--format=tsv", "--encoding=utf-8"])]
    {
        let (loaded, outcome) = load(flags, dump(format, &records).unwrap().as_slice());
        outcome.unwrap();
        assert_eq!(loaded.records, records);
    }
}

/// Returns one byte per read, like a slow pipe.
struct Bytewise<'a>(&'a [u8]);

impl Read for Bytewise<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.by_ref().take(1).read(into)
    }
}
