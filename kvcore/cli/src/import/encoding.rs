//! Opens an input as lines of UTF-8, for `load` and `queue put --lines`.

use std::io::{BufRead, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_rw::DecodingReader;
use kvcore::api::Result;

use super::input::{Input, PEEK_BYTES};
use super::invalid;
use super::options::Action;

/// The flags that say how to read the bytes of an input.
#[derive(Clone, Copy, Default)]
pub struct TextFlags {
    pub encoding: Option<&'static Encoding>,
    pub bom: Option<Action>,
    pub cr: Option<Action>,
}

/// The input in UTF-8, positioned after its byte order mark, which overrides the encoding in the flags.
///
/// # Errors
/// `InvalidArgument` if it is UTF-32, or looks like UTF-16 but neither a mark nor a flag says so; those of the reader.
pub fn open<'a>(reader: impl Read + 'a, flags: TextFlags) -> Result<Input<'a>> {
    let mut input = Input::new(reader);
    // The first of these begins with the mark of UTF-16.
    let head = input.peek(1)?;
    if [b"\xff\xfe\0\0", b"\0\0\xfe\xff"].iter().any(|mark| head.starts_with(*mark)) {
        return Err(invalid("the input is UTF-32; convert it with `iconv -f utf-32 -t utf-8`", 1));
    }
    let unmarked = (flags.encoding.unwrap_or(UTF_8), 0);
    let (encoding, bom_bytes) = Encoding::for_bom(input.peek(1)?).unwrap_or(unmarked);
    if encoding != UTF_8 || flags.bom != Some(Action::Keep) {
        input.consume(bom_bytes);
    }
    // UTF-8 needs no conversion, and the decoder would hold back a short line from a pipe until the next arrives.
    if encoding != UTF_8 {
        let decoder = encoding.new_decoder_without_bom_handling();
        input = Input::new(DecodingReader::new(input, decoder));
        input.encoding = encoding;
    }
    let head = input.peek(1)?;
    if flags.encoding.is_none() && has_wide_characters(head) {
        let cause = "the input looks like UTF-16 without a byte order mark; use --encoding utf-16le or --encoding utf-16be, or --encoding utf-8 if its NUL bytes are data";
        return Err(invalid(cause, 1));
    }
    if flags.cr != Some(Action::Keep) && lines_end_with_cr(head) {
        input.newline = b'\r';
    }
    Ok(input)
}

/// Whether single NULs make up a third of a line. ASCII text in UTF-16 is also valid UTF-8, so no decoder refuses it.
fn has_wide_characters(line: &[u8]) -> bool {
    let nuls = line.iter().filter(|byte| **byte == 0).count();
    nuls >= 2 && 3 * nuls >= line.len() && !line.windows(2).any(|pair| matches!(pair, [0, 0]))
}

/// Whether the text up to the first LF consists of lines that end with CR, as some spreadsheets write on macOS.
fn lines_end_with_cr(head: &[u8]) -> bool {
    let tabs = head.iter().filter(|byte| **byte == b'\t').count();
    let long_dump_line = head.len() == PEEK_BYTES && (1..=2).contains(&tabs);
    head.contains(&b'\r') && !head.ends_with(b"\n") && !long_dump_line
}
