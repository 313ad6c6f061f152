//! Decodes fuzz input into steps. Every input is valid: reads past the end return zeros.

/// Boundary values.
const BOUNDARY_VALUES: [u64; 8] =
    [u64::MAX, u64::MAX - 1, 1 << 63, 1 << 32, u32::MAX as u64, 1 << 16, u16::MAX as u64, 1 << 12];

/// The unread part of a fuzz input.
pub struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// Starts reading at the first byte.
    pub fn new(bytes: &'a [u8]) -> Input<'a> {
        Input(bytes)
    }

    /// Whether nothing is left.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Consumes all remaining bytes.
    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        let Some((byte, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *byte
    }

    /// The lowest bit of the next byte.
    pub fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    /// The next number. Bytes up to 246 are literal, 247 to 254 select a boundary value, and 255 precedes a full `u64`.
    pub fn number(&mut self) -> u64 {
        match self.byte() {
            255 => {
                let mut bytes = [0; 8];
                bytes.fill_with(|| self.byte());
                u64::from_le_bytes(bytes)
            }
            small => match small.checked_sub(247) {
                Some(edge) => BOUNDARY_VALUES.get(usize::from(edge)).copied().unwrap_or_default(),
                None => u64::from(small),
            },
        }
    }

    /// The next byte string, which has a one-byte length prefix.
    pub fn bytes(&mut self) -> &'a [u8] {
        let length = usize::from(self.byte()).min(self.0.len());
        let (bytes, rest) = self.0.split_at(length);
        self.0 = rest;
        bytes
    }

    /// The next string, with invalid UTF-8 replaced.
    pub fn text(&mut self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }
}
