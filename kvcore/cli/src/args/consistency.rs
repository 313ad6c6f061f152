//! Flags that select the consistency level of a read and the replica that serves it.

use clap::{Args, ValueEnum};
use kvcore::api::{self, Prefer};

#[derive(Args)]
pub struct ReadFlags {
    /// Consistency level of the read
    #[arg(long, value_enum, default_value_t = Consistency::Linearizable, conflicts_with = "lease")]
    consistency: Consistency,
    /// Short for --consistency lease
    #[arg(long)]
    lease: bool,
    /// Which replica serves the read
    #[arg(long, value_enum, default_value_t = Preferred::Leader)]
    prefer: Preferred,
}

#[derive(Clone, Copy, ValueEnum)]
enum Consistency {
    /// See every acknowledged write; the leader confirms its leadership with a quorum (ReadIndex)
    Linearizable,
    /// Rely on the leader's lease; linearizable as long as clocks run at nearly the same rate
    Lease,
    /// Read a replica's local state, which may lag; needs no quorum
    Stale,
}

#[derive(Clone, Copy, ValueEnum)]
enum Preferred {
    /// The leader
    Leader,
    /// Any connected replica, once it has caught up enough for the consistency level
    Nearest,
}

impl ReadFlags {
    pub fn consistency(&self) -> api::Consistency {
        match self.consistency {
            _ if self.lease => api::Consistency::Lease,
            Consistency::Linearizable => api::Consistency::Linearizable,
            Consistency::Lease => api::Consistency::Lease,
            Consistency::Stale => api::Consistency::Stale,
        }
    }

    pub fn prefer(&self) -> Prefer {
        match self.prefer {
            Preferred::Leader => Prefer::Leader,
            Preferred::Nearest => Prefer::Nearest,
        }
    }
}

/// The level's name on the command line.
pub fn name(consistency: api::Consistency) -> &'static str {
    match consistency {
        api::Consistency::Linearizable => "linearizable",
        api::Consistency::Lease => "lease",
        api::Consistency::Stale => "stale",
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::args::parse_flags;

    fn parse(line: &[&str]) -> Option<(&'static str, Prefer)> {
        let flags: ReadFlags = parse_flags(line).ok()?;
        Some((name(flags.consistency()), flags.prefer()))
    }

    #[test]
    fn parses_levels_and_the_lease_shorthand() {
        assert_eq!(parse(&[]), Some(("linearizable", Prefer::Leader)));
        assert_eq!(parse(&["--lease"]), parse(&["--consistency=lease"]));
        for name in ["linearizable", "lease", "stale"] {
            let line = ["--consistency", name, "--prefer", "nearest"];
            assert_eq!(parse(&line), Some((name, Prefer::Nearest)));
            assert_eq!(parse(&["--lease", "--consistency", name]), None);
        }
        assert_eq!(parse(&["--consistency=eventual"]), None);
    }
}
