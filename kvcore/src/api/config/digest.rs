//! Finds a setting that a process of a shared store gives in vain, because the host runs the node with another value.
//!
//! The host publishes a short hash of each value. Left out are the settings that every process uses itself (credentials,
//! `local_reads` and the timeouts of opening and closing), and those that only decide how a node starts.

use std::fmt::Debug;

use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, Result};
use xxhash_rust::xxh3::xxh3_64;

/// The hexadecimal digits of one hash.
const DIGITS: usize = 4;

/// The cluster keeps these from its creation, so a host that does not set one may still have the value.
const FOUNDING: [&str; 3] = ["partitions", "replication_factor", "vnodes"];

/// The hash of each setting. Processes of different releases compare them by position, so new ones go at the end.
fn hashes(options: &NodeConfig) -> Vec<(&'static str, String)> {
    let values: &[(&'static str, &dyn Debug)] = &[
        ("listen", &options.listen),
        ("advertise", &options.advertise),
        ("join or peers", &options.join),
        ("partitions", &options.founding.partitions),
        ("replication_factor", &options.founding.replication_factor),
        ("vnodes", &options.founding.vnodes),
        ("zone", &options.zone),
        ("leader_zone", &options.leader_zone),
        ("weight", &options.weight),
        ("election_timeout", &options.timers.election_min),
        ("heartbeat_interval", &options.timers.heartbeat),
        ("memory_limit", &options.storage.memory_limit),
        ("log_budget", &options.storage.log_budget),
        ("disk_reserve", &options.storage.disk_reserve),
        ("snapshot_rate", &options.storage.snapshot_rate),
        ("compaction_rate", &options.storage.compaction_rate),
        ("scrub_rate", &options.scrub.rate),
        ("scrub_interval", &options.scrub.interval),
        ("ephemeral", &options.ephemeral),
        ("backup_dir", &options.backup.dir),
        ("backup_interval", &options.backup.interval),
        ("backup_keep", &options.backup.keep),
        ("archive", &options.archive.location),
        ("archive_interval", &options.archive.interval),
        ("archive_retention", &options.archive.retention),
        ("http_listen", &options.http_listen),
        ("disable_request_metrics", &options.disable_request_metrics),
    ];
    values.iter().map(|(name, value)| (*name, hash(*value))).collect()
}

fn hash(value: &dyn Debug) -> String {
    let hash = xxh3_64(format!("{value:?}").as_bytes()) as u16;
    format!("{hash:0DIGITS$x}")
}

/// What a host with these options publishes.
pub(in crate::api) fn publish(options: &NodeConfig) -> String {
    hashes(options).into_iter().map(|(_, hash)| hash).collect()
}

/// The hashes of a process's settings, and those of the defaults.
pub(in crate::api) struct Digest {
    own: Vec<(&'static str, String)>,
    defaults: Vec<(&'static str, String)>,
}

impl Digest {
    /// Blocks, since a default depends on the cgroup's files.
    pub(in crate::api) fn new(options: &NodeConfig) -> Digest {
        Digest { own: hashes(options), defaults: hashes(&NodeConfig::default()) }
    }

    /// Whether the process gives more settings than the host, and none less or different. The host should then yield to it.
    pub(in crate::api) fn extends(&self, host: &str) -> bool {
        let (published, _) = host.as_bytes().as_chunks::<DIGITS>();
        let mut settings = self.own.iter().zip(&self.defaults).zip(published);
        let covers_host = settings.all(|(((name, own), (_, default)), hosted)| {
            let is_stored = FOUNDING.contains(name) && own == default;
            is_stored || [own, default].iter().any(|hash| hash.as_bytes() == hosted)
        });
        covers_host && self.check(host).is_err()
    }

    /// Compares with what the host has published. A setting at its default takes the host's value.
    ///
    /// # Errors
    /// `InvalidArgument` naming the first setting that differs.
    pub(in crate::api) fn check(&self, host: &str) -> Result<()> {
        let (published, _) = host.as_bytes().as_chunks::<DIGITS>();
        let settings = self.own.iter().zip(&self.defaults);
        for (((name, own), (_, default)), hosted) in settings.zip(published) {
            let hosted = hosted.as_slice();
            let may_be_stored = FOUNDING.contains(name) && default.as_bytes() == hosted;
            if own != default && own.as_bytes() != hosted && !may_be_stored {
                let cause = "another process runs the shared store with a different value of this setting; give all processes the same settings, and close the store in all of them to change one";
                return Err(Error::invalid_argument(cause).with("setting", name));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::config::{Founding, NodeConfig};

    use super::*;

    fn options(zone: Option<&str>, partitions: Option<u16>) -> NodeConfig {
        let founding = Founding { partitions, ..Founding::default() };
        NodeConfig { zone: zone.map(String::from), founding, ..NodeConfig::default() }
    }

    fn check(options: &NodeConfig, host: &str) -> Result<()> {
        Digest::new(options).check(host)
    }

    #[test]
    fn only_a_setting_that_is_given_and_differs_is_refused() {
        let host = publish(&options(Some("east"), Some(2)));
        check(&options(Some("east"), Some(2)), &host).unwrap();
        check(&options(None, None), &host).unwrap();
        for (other, name) in
            [(options(Some("west"), None), "`zone`"), (options(None, Some(4)), "`partitions`")]
        {
            let error = check(&other, &host).unwrap_err();
            assert!(error.message().contains(name), "{error}");
        }
    }

    #[test]
    fn a_host_without_settings_has_the_defaults_but_any_layout() {
        let host = publish(&NodeConfig::default());
        assert!(check(&options(Some("east"), None), &host).is_err());
        check(&options(None, Some(4)), &host).unwrap();
    }

    #[test]
    fn only_more_settings_extend_those_of_the_host() {
        let extends =
            |own, host| Digest::new(&options(own, None)).extends(&publish(&options(host, Some(2))));
        assert!(extends(Some("east"), None));
        assert!(!extends(Some("east"), Some("east")));
        assert!(!extends(Some("east"), Some("west")));
        assert!(!extends(None, Some("east")));
    }

    #[test]
    fn a_host_that_publishes_no_digest_is_accepted() {
        check(&options(Some("east"), Some(2)), "").unwrap();
    }
}
