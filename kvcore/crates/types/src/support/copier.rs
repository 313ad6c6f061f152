//! Copies many small byte strings with few allocations.

use bytes::{Bytes, BytesMut};

/// The most memory that one small copy keeps alive.
const BUFFER: usize = 8 * 1024;
/// Longer strings get their own allocation.
const SMALL: usize = BUFFER / 8;

/// Makes copies that share buffers.
#[derive(Default)]
pub struct Copier(BytesMut);

impl Copier {
    /// Copies a string. A new buffer is sized for the `expected` bytes of this and later strings.
    pub fn copy(&mut self, bytes: &[u8], expected: usize) -> Bytes {
        if bytes.is_empty() || bytes.len() > SMALL {
            return Bytes::copy_from_slice(bytes);
        }
        if self.0.capacity() < bytes.len() {
            self.0 = BytesMut::with_capacity(expected.clamp(bytes.len(), BUFFER));
        }
        self.0.extend_from_slice(bytes);
        self.0.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_equal_and_only_small_ones_share_a_buffer() {
        let originals: Vec<_> = (0..2 * SMALL).map(|length| vec![length as u8; length]).collect();
        for expected in [0, 1000, usize::MAX] {
            let mut copier = Copier::default();
            let copies: Vec<_> =
                originals.iter().map(|original| copier.copy(original, expected)).collect();
            assert_eq!(copies, originals);
            assert!(copies[SMALL + 1..].iter().all(Bytes::is_unique));
            assert!(expected == 0 || !copies[1].is_unique());
        }
    }
}
