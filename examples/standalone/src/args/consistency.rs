//! Flags that select the consistency level of a read and the replica that serves it.

use clap::{Args, ValueEnum};
use kvcore::api::{self, Prefer};

#[derive(Args)]
pub struct Freshness {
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

impl Freshness {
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

/// As it is called on the command line.
pub fn name(consistency: api::Consistency) -> &'static str {
    match consistency {
        api::Consistency::Linearizable => "linearizable",
        api::Consistency::Lease => "lease",
        api::Consistency::Stale => "stale",
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        freshness: Freshness,
    }

    fn asked(line: &[&str]) -> Option<(&'static str, Prefer)> {
        let line = Line::try_parse_from([&["get"], line].concat()).ok()?;
        Some((name(line.freshness.consistency()), line.freshness.prefer()))
    }

    #[test]
    fn what_is_asked_for_has_one_name_or_two() {
        assert_eq!(asked(&[]), Some(("linearizable", Prefer::Leader)));
        assert_eq!(asked(&["--lease"]), asked(&["--consistency=lease"]));
        for name in ["linearizable", "lease", "stale"] {
            let line = ["--consistency", name, "--prefer", "nearest"];
            assert_eq!(asked(&line), Some((name, Prefer::Nearest)));
            assert_eq!(asked(&["--lease", "--consistency", name]), None);
        }
        assert_eq!(asked(&["--consistency=eventual"]), None);
    }
}
