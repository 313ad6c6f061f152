//! Copies many small byte strings with few allocations.

use bytes::{Bytes, BytesMut};

/// The most memory that one small copy keeps alive.
const BUFFER: usize = 4096;
/// Longer strings get their own allocation.
const SMALL: usize = BUFFER / 8;

/// Makes copies that share buffers.
pub(super) struct Copier {
    buffer: BytesMut,
    remaining: usize,
}

impl Copier {
    /// A copier for about this many bytes in all.
    pub(super) fn new(bytes: usize) -> Copier {
        Copier { buffer: BytesMut::new(), remaining: bytes }
    }

    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        let needed = self.remaining.clamp(bytes.len().min(BUFFER), BUFFER);
        self.remaining = self.remaining.saturating_sub(bytes.len());
        if bytes.is_empty() || bytes.len() > SMALL {
            return Bytes::copy_from_slice(bytes);
        }
        if self.buffer.capacity() < bytes.len() {
            self.buffer = BytesMut::with_capacity(needed);
        }
        self.buffer.extend_from_slice(bytes);
        self.buffer.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_equal_and_only_small_ones_share_a_buffer() {
        let originals: Vec<_> = (0..2 * SMALL).map(|length| vec![length as u8; length]).collect();
        for estimate in [0, 1000, usize::MAX] {
            let mut copier = Copier::new(estimate);
            let copies: Vec<_> = originals.iter().map(|bytes| copier.copy(bytes)).collect();
            assert_eq!(copies, originals);
            assert!(copies[SMALL + 1..].iter().all(Bytes::is_unique));
            assert!(estimate == 0 || !copies[1].is_unique());
        }
    }
}
