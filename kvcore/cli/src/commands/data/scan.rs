//! `distkv scan`: streams a key range in key order.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{Pair, Result, ScanOptions};

use super::kv::bytes;
use crate::args::consistency::ReadFlags;
use crate::args::endpoints::Target;
use crate::args::prefix::PrefixFlags;
use crate::bulk::saved::{self, Saved};
use crate::bulk::sink::Sink;
use crate::codec::Format;

#[derive(Args)]
pub struct Scan {
    /// Only keys with this prefix; --start and --end narrow the range further
    #[arg(long)]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    /// Start of the range, inclusive [default: unbounded]
    #[arg(long, value_name = "KEY")]
    start: Option<OsString>,
    /// End of the range, exclusive [default: unbounded]
    #[arg(long, value_name = "KEY")]
    end: Option<OsString>,
    /// Continue after this key, in the direction of the scan
    #[arg(long, value_name = "KEY")]
    after: Option<OsString>,
    /// Scan in descending key order
    #[arg(long)]
    reverse: bool,
    /// Maximum number of keys [default: all]
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Omit the values
    #[arg(long)]
    keys_only: bool,
    /// Print one JSON object per line: key, value, revision
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    freshness: ReadFlags,
    #[command(flatten)]
    saved: Saved,
    #[command(flatten)]
    target: Target,
}

impl Scan {
    /// Streams the pairs, so memory use does not depend on the size of the range.
    ///
    /// # Errors
    /// Those of [`kvcore::api::Scan::next`].
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        self.prefix_flags.check_not_empty("--start", self.start.as_deref())?;
        match self.saved.read(&self.target, self.options())? {
            Some(mut excerpt) => {
                let mut left =
                    self.limit.map_or(usize::MAX, |limit| limit.try_into().unwrap_or(usize::MAX));
                self.print(|| {
                    let page = saved::next_page(&mut excerpt)?.into_iter().take(left);
                    left -= page.len();
                    Ok(page.map(|(pair, _)| pair).collect())
                })
            }
            None => {
                let scan = self.target.connect()?.0.scan(self.options())?;
                self.print(|| scan.next().wait())
            }
        }
    }

    fn print(&self, mut next_page: impl FnMut() -> Result<Vec<Pair>>) -> Result<ExitCode> {
        let format = self.format();
        let mut sink = Sink::lines(format);
        let mut text = Vec::new();
        loop {
            let pairs = next_page()?;
            text.clear();
            pairs.iter().try_for_each(|pair| format.write(pair, self.keys_only, &mut text))?;
            if pairs.is_empty() || !sink.write(&text)? {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }

    fn format(&self) -> Format {
        if self.json { Format::Json } else { Format::Tsv }
    }

    fn options(&self) -> ScanOptions {
        ScanOptions {
            prefix: self.prefix.clone().map(bytes),
            start: self.start.clone().map(bytes),
            end: self.end.clone().map(bytes),
            after: self.after.clone().map(bytes),
            reverse: self.reverse,
            keys_only: self.keys_only,
            limit: self.limit,
            timeout: None,
            consistency: self.freshness.consistency(),
            prefer: self.freshness.prefer(),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::{Consistency, Prefer};

    use super::*;
    use crate::args::parse_flags;

    fn options(line: &[&str]) -> Result<ScanOptions, clap::Error> {
        parse_flags(line).map(|scan: Scan| scan.options())
    }

    #[test]
    fn a_range_has_a_prefix_and_bounds() {
        let all = options(&[]).unwrap();
        assert!(all.prefix.is_none() && all.start.is_none() && all.end.is_none());
        assert!(!all.reverse && !all.keys_only && all.limit.is_none());
        let ends = options(&["--start=a", "--end", "b", "--reverse", "--limit=3"]).unwrap();
        assert_eq!((ends.start, ends.end), (Some("a".into()), Some("b".into())));
        assert_eq!((ends.reverse, ends.limit), (true, Some(3)));
        let line = ["--prefix", "a", "--keys-only", "--lease", "--prefer=nearest"];
        let prefix = options(&line).unwrap();
        assert_eq!(prefix.prefix, Some("a".into()));
        assert!(prefix.keys_only && prefix.consistency == Consistency::Lease);
        assert_eq!(prefix.prefer, Prefer::Nearest);
        let both = options(&["--prefix=a", "--start=a1"]).unwrap();
        assert_eq!((both.prefix, both.start), (Some("a".into()), Some("a1".into())));
        assert!(options(&["--limit=-1"]).is_err());
    }
}
