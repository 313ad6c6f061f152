//! The options that the setting `peers` implies. The node finds its own address when it starts.

use super::settings::Settings;
use crate::types::config::{NodeOptions, is_dns_name};
use crate::types::{Error, Result};

/// The smallest cluster that tolerates a failure.
const INSTANCES: usize = 3;

impl Settings {
    /// Fills in the options that were not set explicitly.
    pub(super) fn apply_peers(&self, options: &mut NodeOptions) -> Result<()> {
        let has_peers = self.peers.is_some();
        options.ephemeral = self.ephemeral.unwrap_or(has_peers);
        options.local_reads = self.local_reads.unwrap_or(has_peers);
        let Some(peers) = &self.peers else { return Ok(()) };
        let refusal = if peers.is_empty() {
            Some("peers is empty; give a name that lists all instances, as HOST:PORT")
        } else if !options.join.is_empty() {
            Some("peers takes the place of join; keep one")
        } else if !options.tls.is_enabled() && !options.allow_plaintext {
            Some(
                "with peers the node is open to the network; set secret_file (`distkv secret new` generates one), or allow_plaintext to give everyone full access",
            )
        } else {
            None
        };
        if let Some(cause) = refusal {
            return Err(Error::invalid_argument(cause));
        }
        let named = peers.iter().any(|it| is_dns_name(it));
        let expected = if named { peers.len().max(INSTANCES) } else { peers.len() };
        let expected = u16::try_from(expected).ok().filter(|_| !options.bootstrap);
        options.bootstrap_expect = options.bootstrap_expect.or(expected);
        (options.join, options.has_peers) = (peers.clone(), true);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(settings: &[(&str, &str)]) -> Result<NodeOptions> {
        let mut all = Settings::default();
        settings.iter().try_for_each(|(name, value)| all.set(name, *value))?;
        all.store_config()
    }

    const SECRET: (&str, &str) = ("secret_file", "/run/secret");

    #[test]
    fn peers_imply_the_options_of_an_instance() {
        let derived = options(&[("peers", "shop:7400"), SECRET]).unwrap();
        assert!(derived.ephemeral && derived.local_reads && !derived.same_user_only);
        assert_eq!((derived.bootstrap_expect, &*derived.join[0]), (Some(3), "shop:7400"));
        for (peers, expected) in [("a:1,b:1,c:1,d:1,e:1", 5), ("10.0.0.1:1,10.0.0.2:1", 2)] {
            let derived = options(&[("peers", peers), SECRET]).unwrap();
            assert_eq!(derived.bootstrap_expect, Some(expected));
        }
        let plain = options(&[("join", "shop:7400"), SECRET]).unwrap();
        assert!(!plain.ephemeral && !plain.local_reads && plain.bootstrap_expect.is_none());
    }

    #[test]
    fn explicit_options_win_in_any_order() {
        let (before, after) = (("ephemeral", "false"), ("local_reads", "false"));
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
        options(&[("peers", "shop:1"), ("allow_plaintext", "true")]).unwrap();
    }
}
