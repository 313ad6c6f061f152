//! Copies the quotas and the settings of `distkv tune` to a backup, and from it into a new cluster.

use std::sync::Arc;

use kvcore_archive::backup::{PrefixQuota, RuntimeSettings};

use super::change::Change;
use super::records::Quotas;
use super::state::State;

impl State {
    /// The settings for a backup's header.
    pub fn runtime_settings(&self) -> RuntimeSettings {
        let Quotas { rates, sizes, evicting } = &*self.quotas;
        let size_quotas = sizes.iter().map(|(prefix, &bytes)| PrefixQuota {
            prefix: prefix.clone(),
            bytes,
            keep: evicting.get(prefix).cloned(),
        });
        RuntimeSettings {
            tuning: self.tuning.clone(),
            replication_factor: self.scale.replication_factor,
            split_size: self.scale.split_size,
            rate_quotas: rates.clone(),
            size_quotas: size_quotas.collect(),
        }
    }

    /// Takes over those of a backup. Call it before bootstrap, once the state has its users.
    pub fn restore_settings(&mut self, settings: RuntimeSettings) {
        let RuntimeSettings { tuning, replication_factor, split_size, rate_quotas, size_quotas } =
            settings;
        self.tuning = tuning;
        self.scale.replication_factor = replication_factor;
        self.scale.split_size = split_size;
        let mut quotas = Quotas { rates: rate_quotas, ..Quotas::default() };
        for PrefixQuota { prefix, bytes, keep } in size_quotas {
            if let Some(keep) = keep {
                quotas.evicting.insert(prefix.clone(), keep);
            }
            quotas.sizes.insert(prefix, bytes);
        }
        self.quotas = Arc::new(quotas);
        self.prune_quotas();
    }
}

impl Change {
    /// Whether it may change the header of a backup.
    pub fn is_backed_up(&self) -> bool {
        matches!(
            self,
            Change::Access { .. }
                | Change::Tune { .. }
                | Change::Rescale { .. }
                | Change::RateQuota { .. }
                | Change::SizeQuota { .. }
                | Change::EvictingQuota { .. }
                | Change::AdvanceDeclaration { .. }
        )
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::access::ROOT_USER;
    use kvcore_types::config::{ClusterConfig, Retune};
    use kvcore_types::{ClusterId, NodeId, level};

    use super::*;
    use crate::metadata::{Decision, NewMember, Policy};

    fn bootstrapped(mut state: State) -> State {
        let founder =
            NewMember { node: NodeId(1), address: "a:1".into(), zone: None, weight_milli: 1000 };
        let found = Change::FoundAuto {
            cluster: ClusterId(1),
            config: ClusterConfig::default(),
            founder,
            level: level::SUPPORTED,
        };
        assert_eq!(state.change(found), Decision::Done);
        state
    }

    #[test]
    fn a_restored_cluster_has_every_setting_of_its_source() {
        let mut source = bootstrapped(State::default());
        let evicting = |prefix: &str, keep: &[&str]| Change::EvictingQuota {
            prefix: prefix.into(),
            bytes: 7,
            keep: keep.iter().map(|exempt| exempt.as_bytes().to_vec()).collect(),
            replace: true,
        };
        let tuning =
            Retune { moves_per_node: Some(4), max_dead_milli: Some(1001), ..Retune::default() };
        for change in [
            Change::Tune { change: tuning },
            Change::Rescale {
                replication_factor: Some(5),
                auto_split: None,
                split_size: Some(1 << 25),
            },
            Change::RateQuota { user: ROOT_USER.into(), per_second: Some(9) },
            Change::SizeQuota { prefix: vec![0xff], bytes: Some(8) },
            evicting("a/", &["a/z", "a/b"]),
            evicting("b/", &[]),
        ] {
            let before = source.runtime_settings();
            assert!(change.is_backed_up());
            assert_eq!(source.change(change), Decision::Done);
            assert_ne!(source.runtime_settings(), before);
        }

        let json = serde_json::to_vec(&source.runtime_settings()).unwrap();
        let mut initial = State::before_bootstrap(Policy::default(), true, Default::default());
        initial.restore_settings(serde_json::from_slice(&json).unwrap());
        let restored = bootstrapped(State::decode(&initial.encode().unwrap()).unwrap());
        assert_eq!(restored.tuning, source.tuning);
        assert_eq!(restored.scaling(), source.scaling());
        assert_eq!(restored.quotas, source.quotas);
    }
}
