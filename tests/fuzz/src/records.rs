//! Fuzzes the decoding of log entries, engine records and watch cursors.

use bytes::Bytes;
use kvcore_client::rewrite_cursor;
use kvcore_state::metadata::{Change, Decision, State};
use kvcore_state::partition;
use kvcore_types::{Kind, Result};

type Rewrite = fn(&[u8]) -> Result<Bytes>;

const METADATA: [Rewrite; 3] = [
    |bytes| Change::decode(bytes)?.encode(),
    |bytes| Decision::decode(bytes)?.encode(),
    |bytes| State::decode(bytes)?.encode(),
];

const CURSOR: [Rewrite; 1] = [|bytes| {
    rewrite_cursor(bytes).map_err(|error| {
        assert_eq!(error.kind(), Kind::InvalidArgument, "{error}");
        error.into_kind(Kind::Corruption)
    })
}];

/// Checks that a record round-trips, or fails with `Corruption` (`Unsupported` if it may be from a newer version). The
/// first byte selects the record type.
pub fn records(input: &[u8]) {
    let Some((which, bytes)) = input.split_first() else { return };
    let all =
        [&METADATA[..], &kvcore_raft::fuzzing::RECORDS, &partition::fuzzing::RECORDS, &CURSOR]
            .concat();
    let rewrite = all.get(usize::from(*which) % all.len()).unwrap();
    match rewrite(bytes) {
        Ok(written) => assert_eq!(rewrite(&written).unwrap(), written),
        Err(error) => {
            assert!(matches!(error.kind(), Kind::Corruption | Kind::Unsupported), "{error}");
        }
    }
}
