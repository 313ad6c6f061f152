//! Which releases may work together.

use std::fmt;

/// The major and minor version of a distkv process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    major: u64,
    minor: u64,
}

impl Release {
    /// The previous release. Nodes and clients before it are refused.
    pub const PREVIOUS: Release = Release { major: 0, minor: 4 };
    /// The first release that upgrades a cluster after a full stop. Such a cluster refuses the nodes of earlier ones.
    pub const FULL_STOP: Release = Release { major: 0, minor: 5 };

    /// The release of a version such as `1.2.3`. Every release sends one in its handshake, so a peer without one is another
    /// implementation of the protocol.
    pub fn of(version: &str) -> Option<Release> {
        let version = semver::Version::parse(version).ok()?;
        Some(Release { major: version.major, minor: version.minor })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.major, self.minor)
    }
}

/// How a cluster below [`OLDEST`](super::level::OLDEST) gets to this version. It ends the message of each refusal.
pub const UPGRADE_PATH: &str = "either upgrade all nodes to 0.4.0 one by one and run `distkv upgrade finalize`, \
    or stop all nodes and then start them all with the new version; a cluster in memory or on ephemeral disks loses its data \
    in such a stop, so it needs the first way or a backup. See docs/reference/compatibility.md#upgrading";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_their_numbers() {
        let release = |version| Release::of(version).unwrap();
        assert!(release("0.3.9") < Release::PREVIOUS);
        assert_eq!(release("0.4.2"), Release::PREVIOUS);
        assert_eq!(release("0.5.0-rc.1"), Release::FULL_STOP);
        assert!(release("0.10.0") > Release::FULL_STOP);
        assert!(release(env!("CARGO_PKG_VERSION")) >= Release::FULL_STOP);
        assert_eq!(Release::of(""), None);
    }
}
