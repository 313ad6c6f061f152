//! The options that the setting `peers` implies. The node finds its own address when it starts.

use kvcore_types::config::{NO_START_TIMEOUT, NodeConfig, is_dns_name};
use kvcore_types::{Error, Result};

use super::settings::Settings;

/// The smallest cluster that tolerates a failure.
const INSTANCES: usize = 3;

impl Settings {
    /// Fills in the options that were not set explicitly.
    pub(super) fn apply_peers(&self, options: &mut NodeConfig) -> Result<()> {
        let has_peers = self.peers.is_some();
        options.ephemeral = self.ephemeral.unwrap_or(has_peers);
        options.local_reads = self.local_reads.unwrap_or(has_peers);
        // Instances that exit, and are restarted with a backoff, may never be up at the same time.
        let default_timeout = if has_peers { NO_START_TIMEOUT } else { options.start_timeout };
        options.start_timeout = self.start_timeout.unwrap_or(default_timeout);
        let Some(peers) = &self.peers else { return Ok(()) };
        let refusal = if peers.is_empty() {
            Some("peers is empty; give a name that lists all instances, as HOST:PORT")
        } else if !options.join.is_empty() {
            Some("peers takes the place of join; keep one")
        } else if !options.tls.is_enabled() && !options.allow_plaintext {
            Some(
                "with peers the node is open to the network; set secret_file (`distkv secret new` generates one), or allow_plaintext to give everyone full access",
            )
        } else if options.archive.location.is_none() && self.ephemeral.is_none() {
            Some(
                "with peers and no archive, the service would start empty after all its instances have ended; set archive (`distkv archive create` prepares one), \
                 ephemeral=false if the disks are persistent, or ephemeral=true to accept that loss",
            )
        } else {
            None
        };
        if let Some(cause) = refusal {
            return Err(Error::invalid_argument(cause));
        }
        let named = peers.iter().any(|peer| is_dns_name(peer));
        let expected = if named { peers.len().max(INSTANCES) } else { peers.len() };
        let expected = u16::try_from(expected).ok().filter(|_| !options.bootstrap);
        options.bootstrap_expect = options.bootstrap_expect.or(expected);
        options.join = peers.clone();
        options.has_peers = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn options(settings: &[(&str, &str)]) -> Result<NodeConfig> {
        let mut all = Settings::default();
        settings.iter().try_for_each(|(name, value)| all.set(name, *value))?;
        all.store_config()
    }

    const SECRET: (&str, &str) = ("secret_file", "/run/secret");
    const ARCHIVE: (&str, &str) = ("archive", "/archive");

    #[test]
    fn peers_imply_the_options_of_an_instance() {
        let derived = options(&[("peers", "shop:7400"), SECRET, ARCHIVE]).unwrap();
        assert!(derived.ephemeral && derived.local_reads && !derived.same_user_only);
        assert_eq!((derived.bootstrap_expect, &*derived.join[0]), (Some(3), "shop:7400"));
        for (peers, expected) in [("a:1,b:1,c:1,d:1,e:1", 5), ("10.0.0.1:1,10.0.0.2:1", 2)] {
            let derived = options(&[("peers", peers), SECRET, ARCHIVE]).unwrap();
            assert_eq!(derived.bootstrap_expect, Some(expected));
        }
        let plain = options(&[("join", "shop:7400"), SECRET]).unwrap();
        assert!(!plain.ephemeral && !plain.local_reads && plain.bootstrap_expect.is_none());
    }

    #[test]
    fn explicit_options_win_in_any_order() {
        let before = ("ephemeral", "false");
        let after = ("local_reads", "false");
        let set = options(&[before, ("peers", "shop:1"), after, ("bootstrap_expect", "1"), SECRET]);
        let set = set.unwrap();
        assert!(!set.ephemeral && !set.local_reads && set.bootstrap_expect == Some(1));
    }

    #[test]
    fn peers_are_not_open_to_the_network_by_accident() {
        let refusal = |settings| options(settings).unwrap_err().message().to_owned();
        assert!(refusal(&[("peers", "shop:1")]).contains("secret_file"));
        assert!(refusal(&[("peers", ""), SECRET]).contains("empty"));
        assert!(refusal(&[("peers", "shop:1"), ("join", "a:1"), SECRET]).contains("keep one"));
        options(&[("peers", "shop:1"), ("allow_plaintext", "true"), ARCHIVE]).unwrap();
    }

    #[test]
    fn peers_need_an_archive_or_an_explicit_ephemeral() {
        let peers = ("peers", "shop:1");
        let error = options(&[peers, SECRET, ("backup_dir", "/backups")]).unwrap_err();
        for remedy in ["set archive", "ephemeral=false", "ephemeral=true"] {
            assert!(error.message().contains(remedy), "{error}");
        }
        assert!(options(&[peers, SECRET, ("ephemeral", "true")]).unwrap().ephemeral);
        assert!(!options(&[peers, SECRET, ("ephemeral", "false")]).unwrap().ephemeral);
    }

    #[test]
    fn only_a_start_with_peers_has_no_default_time_limit() {
        let timeout = |settings: &[(&str, &str)]| options(settings).unwrap().start_timeout;
        let peers = ("peers", "shop:1");
        let minute = Duration::from_secs(60);
        assert_eq!(timeout(&[peers, SECRET, ARCHIVE]), NO_START_TIMEOUT);
        assert_eq!(timeout(&[("start_timeout", "60"), peers, SECRET, ARCHIVE]), minute);
        assert_eq!(timeout(&[("join", "shop:1"), SECRET, ARCHIVE]), minute);
    }
}
