//! Streams output to stdout or to an atomically replaced file. A closed pipe is not an error.

use std::io::{self, Write};
use std::os::fd::AsFd;

use kvcore::api::Result;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::atomic_file::AtomicFile;
use crate::codec::Format;
use crate::terminal;

/// The destination of streamed output.
pub enum Sink {
    Stdout,
    /// Stdout, with control characters escaped in the syntax of the format.
    Terminal(Format),
    /// A file that appears only once it is complete.
    File(AtomicFile),
}

impl Sink {
    /// Stdout, for lines of stored data.
    pub fn lines(format: Format) -> Sink {
        if *terminal::STDOUT { Sink::Terminal(format) } else { Sink::Stdout }
    }

    /// Writes without buffering. Returns false if the reader has closed the pipe.
    ///
    /// # Errors
    /// `Internal`, or `StorageFull` on a full disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<bool> {
        match self {
            Sink::Stdout => write_unless_closed(&mut io::stdout().lock(), bytes),
            Sink::Terminal(Format::Tsv) => Sink::Stdout.write(terminal::text(bytes).as_bytes()),
            Sink::Terminal(Format::Json) => {
                Sink::Stdout.write(terminal::json(&String::from_utf8_lossy(bytes)).as_bytes())
            }
            Sink::File(part) => part.write(bytes).map(|()| true),
        }
    }

    /// Completes the output.
    ///
    /// # Errors
    /// Those of [`AtomicFile::finish`].
    pub fn finish(self) -> Result<()> {
        match self {
            Sink::Stdout | Sink::Terminal(_) => Ok(()),
            Sink::File(part) => part.finish(),
        }
    }
}

/// Whether the reader of a pipe, socket or terminal has closed it. Does not write or block.
pub fn is_closed(output: &impl AsFd) -> bool {
    // macOS reports nothing unless an event is requested.
    let mut polled = [PollFd::new(output, PollFlags::OUT)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled
            .iter()
            .any(|descriptor| descriptor.revents().intersects(PollFlags::HUP | PollFlags::ERR))
}

fn write_unless_closed(out: &mut impl Write, bytes: &[u8]) -> Result<bool> {
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => Ok(written.map(|()| true)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_pipe_is_not_an_error() {
        let (reader, mut writer) = io::pipe().unwrap();
        assert!(write_unless_closed(&mut writer, b"all").unwrap());
        assert!(!is_closed(&writer));
        drop(reader);
        assert!(is_closed(&writer));
        assert!(!write_unless_closed(&mut writer, b"more").unwrap());
        let mut buffer = [0; 2];
        assert!(write_unless_closed(&mut buffer.as_mut_slice(), b"much").is_err());
    }
}
