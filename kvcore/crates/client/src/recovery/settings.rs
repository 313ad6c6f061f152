//! Adds a backup's quotas and tuning to a running cluster. Whatever has been set in that cluster stays, so repeating it is
//! harmless.

use std::time::Duration;

use bytes::Bytes;
use kvcore_archive::backup::{PrefixQuota, RuntimeSettings};
use kvcore_rpc::message::{self, manage, operate::Action};
use kvcore_runtime::os::warn_of_usage;
use kvcore_types::config::{Rescale, Scaling, Tuning};
use kvcore_types::{Kind, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::misuse::off_runtime;
use crate::operations::AsyncClient;

/// What a node's list of quotas applies to.
#[derive(Deserialize)]
struct Limited {
    rates: Vec<LimitedUser>,
    sizes: Vec<LimitedPrefix>,
}

#[derive(Deserialize)]
struct LimitedUser {
    user: String,
}

#[derive(Deserialize)]
struct LimitedPrefix {
    prefix: Bytes,
}

impl AsyncClient {
    /// The cluster must have the backup's users. It keeps the replication factor that it was created with.
    pub(super) async fn restore_settings(
        &self,
        settings: &RuntimeSettings,
        timeout: Duration,
    ) -> Result<()> {
        if settings.tuning != Tuning::default() || settings.split_size.is_some() {
            self.restore_tuning(settings, timeout).await?;
        }
        if !settings.rate_quotas.is_empty() || !settings.size_quotas.is_empty() {
            self.restore_quotas(settings, timeout).await?;
        }
        Ok(())
    }

    async fn restore_tuning(&self, settings: &RuntimeSettings, timeout: Duration) -> Result<()> {
        let current = self.manage(manage::Action::Tune(message::Tune::default()), timeout).await?;
        let own: Tuning = parse(&current.tuning)?;
        let saved = &settings.tuning;
        let tune = message::Tune {
            moves_per_node: unless_set(&own, saved, |tuning| tuning.moves_per_node),
            move_rate: unless_set(&own, saved, |tuning| tuning.move_rate),
            paused: None,
            dead_node_timeout_ms: unless_set(&own, saved, |tuning| tuning.dead_node_timeout_ms),
            max_dead_milli: unless_set(&own, saved, |tuning| tuning.max_dead_milli),
        };
        self.manage(manage::Action::Tune(tune), timeout).await?;

        let scaling: Scaling = parse(&current.scaling)?;
        if settings.split_size.is_some() && scaling.split_size == Scaling::DEFAULT_SPLIT_SIZE {
            let rescale = Rescale::new(None, None, settings.split_size);
            self.manage(manage::Action::Rescale(rescale.into()), timeout).await?;
        }
        Ok(())
    }

    async fn restore_quotas(&self, settings: &RuntimeSettings, timeout: Duration) -> Result<()> {
        let limited: Limited = parse(&self.operate(Action::ListQuotas(true), timeout).await?)?;
        for (user, &per_second) in &settings.rate_quotas {
            if limited.rates.iter().any(|own| own.user == *user) {
                continue;
            }
            let quota = message::SetRateQuota { user: user.clone(), per_second: Some(per_second) };
            self.add_quota(Action::RateQuota(quota), user.as_bytes(), timeout).await?;
        }
        for quota in &settings.size_quotas {
            if !limited.sizes.iter().any(|own| own.prefix == quota.prefix) {
                self.add_quota(size_action(quota.clone()), &quota.prefix, timeout).await?;
            }
        }
        Ok(())
    }

    /// Only warns if the cluster has no room for the quota, since the restore could otherwise never be completed.
    async fn add_quota(&self, action: Action, subject: &[u8], timeout: Duration) -> Result<()> {
        match self.operate(action, timeout).await {
            Err(error) if error.kind() == Kind::TooLarge => {
                let subject = subject.escape_ascii();
                let warning =
                    format!("the backup's quota for `{subject}` is not restored: {error}");
                off_runtime(move || warn_of_usage(&warning)).await;
                Ok(())
            }
            added => added.map(drop),
        }
    }

    async fn manage(&self, action: manage::Action, timeout: Duration) -> Result<message::Managed> {
        self.request(message::Manage { action: Some(action) }.into(), timeout).await?.try_into()
    }
}

/// The saved value of a setting, unless the cluster's own differs from the default.
fn unless_set<T: PartialEq>(own: &Tuning, saved: &Tuning, setting: fn(&Tuning) -> T) -> Option<T> {
    (setting(own) == setting(&Tuning::default())).then(|| setting(saved))
}

fn size_action(PrefixQuota { prefix, bytes, keep }: PrefixQuota) -> Action {
    let prefix = Bytes::from(prefix);
    match keep {
        None => Action::SizeQuota(message::SetSizeQuota { prefix, bytes: Some(bytes) }),
        Some(keep) => {
            let keep = keep.into_iter().map(Bytes::from).collect();
            Action::EvictingQuota(message::SetEvictingQuota { prefix, bytes, keep, replace: true })
        }
    }
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    Ok(serde_json::from_slice(json).map_err(std::io::Error::from)?)
}
