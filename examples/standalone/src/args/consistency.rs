//! How fresh a read must be, and who answers it.

use clap::{Args, ValueEnum};
use kvcore::api::{self, Prefer};

#[derive(Args)]
pub struct Freshness {
    /// How fresh it must be
    #[arg(long, value_enum, default_value_t = Consistency::Linearizable, conflicts_with = "lease")]
    consistency: Consistency,
    /// Short for --consistency lease
    #[arg(long)]
    lease: bool,
    /// Who answers
    #[arg(long, value_enum, default_value_t = Preferred::Leader)]
    prefer: Preferred,
}

#[derive(Clone, Copy, ValueEnum)]
enum Consistency {
    /// As of now: every write acknowledged before is seen; the leader asks a majority
    Linearizable,
    /// The same, but the leader trusts its lease: as fresh as long as clocks run alike
    Lease,
    /// Whatever the replica that answers has by now; works without a majority too
    Stale,
}

#[derive(Clone, Copy, ValueEnum)]
enum Preferred {
    /// The leader
    Leader,
    /// Any replica that there is a link to, once it is as fresh as wanted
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
