//! Detects the character encoding and the line terminator of the input, and converts it to UTF-8.

use std::io::{self, BufRead, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use kvcore::api::Result;

use super::input::{Input, PEEK_BYTES};
use super::invalid;
use super::options::{Action, Options};

const DECODE_BYTES: usize = 64 * 1024;

/// Signatures that no text in UTF-8 or UTF-16 begins with. The first two are byte order marks.
const UNREADABLE: [(&[u8], &str); 5] = [
    (b"\xff\xfe\0\0", "the file is UTF-32; convert it to UTF-8"),
    (b"\0\0\xfe\xff", "the file is UTF-32; convert it to UTF-8"),
    (b"\x1f\x8b", "the file is compressed; use `zcat FILE | distkv load -`"),
    (b"\x28\xb5\x2f\xfd", "the file is compressed; use `zstdcat FILE | distkv load -`"),
    (b"\xd0\xcf\x11\xe0\xa1\xb1", "the file is an Office document; save it as CSV"),
];

/// The input as UTF-8, positioned after its byte order mark.
///
/// # Errors
/// `InvalidArgument` for input that is not text, or looks like UTF-16 but has no byte order mark.
pub fn open<'a>(mut raw: Input<'a>, options: &Options) -> Result<Input<'a>> {
    let head = raw.peek(1)?;
    if let Some((_, cause)) = UNREADABLE.iter().find(|(start, _)| head.starts_with(start)) {
        return Err(invalid(cause, 1));
    }
    // A key in a dump can begin with these bytes.
    if options.format.is_none() && head.starts_with(b"PK\x03\x04") {
        return Err(invalid("the file is a workbook or a ZIP archive; save it as CSV", 1));
    }
    let declared = Encoding::for_bom(head).or(options.encoding.map(|encoding| (encoding, 0)));
    if declared.is_none()
        && let Some(name) = utf16_without_bom(head)
    {
        let cause = format!(
            "the file looks like UTF-16 without a byte order mark; use --encoding {name}, or --encoding utf-8 if its NUL bytes are data"
        );
        return Err(invalid(cause, 1));
    }
    let (encoding, bom_bytes) = declared.unwrap_or((UTF_8, 0));
    raw.consume(bom_bytes);
    let mut input = if encoding == UTF_8 { raw } else { Input::new(Decoding::new(raw, encoding)) };
    (input.encoding, input.bom) = (encoding, encoding == UTF_8 && bom_bytes > 0);
    if options.cr != Some(Action::Keep) && lines_end_with_cr(input.peek(1)?) {
        input.newline = b'\r';
    }
    Ok(input)
}

/// The input converted from `encoding`, or from that of its byte order mark, to UTF-8 without such a mark.
///
/// # Errors
/// As [`open`]. Reading fails at a malformed sequence.
pub fn decode<'a>(reader: impl Read + 'a, encoding: &'static Encoding) -> Result<impl Read + 'a> {
    let mut raw = Input::new(reader);
    let head = raw.peek(1)?;
    if let Some((_, cause)) = UNREADABLE.iter().take(2).find(|(start, _)| head.starts_with(start)) {
        return Err(invalid(cause, 1));
    }
    let (encoding, bom_bytes) = Encoding::for_bom(head).unwrap_or((encoding, 0));
    raw.consume(bom_bytes);
    Ok(Decoding::new(raw, encoding))
}

/// The byte order in which a line is mostly ASCII and has a separator.
fn utf16_without_bom(line: &[u8]) -> Option<&'static str> {
    let (units, _) = line.as_chunks::<2>();
    let matches = |decode: fn([u8; 2]) -> u16| {
        let ascii = || units.iter().filter_map(move |unit| u8::try_from(decode(*unit)).ok());
        2 * ascii().count() > units.len()
            && ascii().any(|byte| b"\t,;{[".contains(&byte))
            && ascii().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace())
            // In a dump with UTF-16 keys, the tab and the newline are single bytes.
            && units.iter().all(|unit| unit.contains(&0) || !unit.iter().any(|byte| b"\t\n".contains(byte)))
    };
    let little = matches(u16::from_le_bytes).then_some("utf-16le");
    little.or_else(|| matches(u16::from_be_bytes).then_some("utf-16be"))
}

/// Whether the text up to the first LF consists of lines that end with CR, as some spreadsheets write on macOS.
fn lines_end_with_cr(head: &[u8]) -> bool {
    let tabs = head.iter().filter(|byte| **byte == b'\t').count();
    let long_dump_line = head.len() == PEEK_BYTES && (1..=2).contains(&tabs);
    head.contains(&b'\r') && !head.ends_with(b"\n") && !long_dump_line
}

/// Converts to UTF-8, and fails at a malformed sequence instead of replacing it.
struct Decoding<'a> {
    raw: Input<'a>,
    decoder: Decoder,
    decoded: Cursor<Vec<u8>>,
    lines: u64,
    state: State,
}

enum State {
    Reading,
    Finished,
    Malformed,
}

impl<'a> Decoding<'a> {
    fn new(raw: Input<'a>, encoding: &'static Encoding) -> Decoding<'a> {
        let decoder = encoding.new_decoder_without_bom_handling();
        Decoding { raw, decoder, decoded: Cursor::default(), lines: 0, state: State::Reading }
    }

    fn decode(&mut self) -> io::Result<()> {
        let raw = self.raw.fill_buf()?;
        let last = raw.is_empty();
        let text = self.decoded.get_mut();
        text.resize(DECODE_BYTES.min(4 * raw.len() + 16), 0);
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(raw, text, last);
        text.truncate(written);
        self.lines += text.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.decoded.set_position(0);
        self.raw.consume(read);
        self.state = match result {
            DecoderResult::Malformed(..) => State::Malformed,
            DecoderResult::InputEmpty if last => State::Finished,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => State::Reading,
        };
        Ok(())
    }
}

impl Read for Decoding<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty() {
            match self.state {
                State::Reading => self.decode()?,
                State::Finished => break,
                State::Malformed => {
                    let name = self.decoder.encoding().name();
                    let cause =
                        format!("invalid {name}; the file is cut off, or needs another --encoding");
                    return Err(io::Error::other(invalid(cause, self.lines + 1)));
                }
            }
        }
        self.decoded.read(into)
    }
}
