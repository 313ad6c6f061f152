//! The newest chunks of a journal, in memory, so that a poll that is only a little behind needs no engine read.

use std::collections::VecDeque;

use bytes::Bytes;

use super::format::CHUNK_OVERHEAD;

/// Consecutive chunks up to the end of the journal, each with the position of its last change.
#[derive(Default)]
pub(super) struct Tail {
    /// All changes after this position are here.
    from: u64,
    chunks: VecDeque<(u64, Bytes)>,
    bytes: u64,
}

fn weight(chunk: &Bytes) -> u64 {
    chunk.len() as u64 + CHUNK_OVERHEAD
}

impl Tail {
    /// The tail of a journal that ends at this position.
    pub(super) fn new(position: u64) -> Tail {
        Tail { from: position, ..Tail::default() }
    }

    /// Adds the next chunk, and drops the oldest ones above `limit` bytes.
    pub(super) fn push(&mut self, position: u64, chunk: Bytes, limit: u64) {
        self.bytes += weight(&chunk);
        self.chunks.push_back((position, chunk));
        while self.bytes > limit
            && let Some((position, chunk)) = self.chunks.pop_front()
        {
            self.from = position;
            self.bytes -= weight(&chunk);
        }
    }

    /// All chunks with changes after a position, if they are here and take at most `bytes`.
    pub(super) fn after(&self, after: u64, bytes: usize) -> Option<Vec<Bytes>> {
        let first = self.chunks.partition_point(|(position, _)| *position <= after);
        let chunks = self.chunks.range(first..).map(|(_, chunk)| chunk);
        (after >= self.from && chunks.clone().map(Bytes::len).sum::<usize>() <= bytes)
            .then(|| chunks.cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_returns_all_chunks_or_none() {
        let mut tail = Tail::new(5);
        let limit = 2 * (CHUNK_OVERHEAD + 2);
        assert_eq!((tail.after(4, 100), tail.after(5, 100)), (None, Some(Vec::new())));
        for (position, chunk) in [(7, "aa"), (10, "bb"), (12, "cc")] {
            tail.push(position, chunk.into(), limit);
        }
        let after = |after, bytes| tail.after(after, bytes).map(|chunks| chunks.concat());
        assert_eq!([after(6, 100), after(7, 3)], [None, None]);
        assert_eq!([after(7, 4), after(9, 4)].map(Option::unwrap), [b"bbcc"; 2]);
        assert_eq!(after(10, 4).unwrap(), b"cc");

        tail.push(13, vec![0; 1000].into(), limit);
        assert_eq!((tail.after(12, 2000), tail.after(13, 0)), (None, Some(Vec::new())));
    }
}
