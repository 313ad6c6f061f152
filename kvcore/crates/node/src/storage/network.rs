//! The network settings that a member's directory records, for an open that gives none.
//!
//! The file exists only while the cluster has other members, or the node has `peers`. Without it, such an open would move the member to a loopback
//! port, and a copy of the directory would take its place. All calls block.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvcore_runtime::os::{machine_id, replace_file};
use kvcore_types::config::{DEFAULT_LISTEN, NodeConfig, TlsConfig, cluster_name};
use kvcore_types::{Error, Kind, Result};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::identity::Identity;

pub(crate) const NAME: &str = "distkv-network.json";

#[derive(PartialEq, Serialize, Deserialize)]
struct Record {
    /// Distinguishes the directory from a copy.
    origin: String,
    listen: String,
    advertise: Option<String>,
    join: Vec<String>,
    http_listen: Option<String>,
    tls: TlsConfig,
    /// Whether the secret was given as text, which is never recorded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    needs_secret: bool,
    allow_plaintext: bool,
    same_user_only: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    all_local_users: bool,
    zone: Option<String>,
    leader_zone: Option<String>,
    weight: f64,
    ephemeral: bool,
    drain_timeout: Option<Duration>,
    cluster_name: Option<String>,
    /// Its location, interval and retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    archive: Option<(PathBuf, Duration, Duration)>,
}

/// A hash of the machine's id and the inode. The device number may change in a reboot.
fn origin(dir: &Path) -> Result<String> {
    Ok(format!("{:016x}", xxh3_64_with_seed(&machine_id(), fs::metadata(dir)?.ino())))
}

fn load(dir: &Path) -> Option<Record> {
    serde_json::from_slice(&fs::read(dir.join(NAME)).ok()?).ok()
}

/// Records the settings, unless they are recorded already.
pub(crate) fn save(dir: &Path, options: &NodeConfig) -> Result<()> {
    let record = Record {
        origin: origin(dir)?,
        listen: options.listen.clone(),
        advertise: options.advertise.clone(),
        join: options.join.clone(),
        http_listen: options.http_listen.clone(),
        tls: without_secret(options.tls.clone()),
        needs_secret: options.tls.secret.is_some(),
        allow_plaintext: options.allow_plaintext,
        same_user_only: options.same_user_only,
        all_local_users: options.all_local_users,
        zone: options.zone.clone(),
        leader_zone: options.leader_zone.clone(),
        weight: options.weight,
        ephemeral: options.ephemeral,
        drain_timeout: options.drain_timeout,
        cluster_name: options.cluster_name.clone(),
        archive: (options.archive.location.clone().filter(|location| location.to_str().is_some()))
            .map(|location| (location, options.archive.interval, options.archive.retention)),
    };
    if load(dir).as_ref() != Some(&record) {
        replace_file(
            &dir.join(NAME),
            &serde_json::to_vec_pretty(&record).map_err(io::Error::from)?,
        )?;
    }
    Ok(())
}

/// The recorded listen address.
pub(crate) fn recorded_listen(dir: &Path) -> Option<SocketAddr> {
    load(dir)?.listen.parse().ok()
}

/// Deletes the record, if there is one.
pub(crate) fn remove(dir: &Path) -> Result<()> {
    match load(dir).map(|_| fs::remove_file(dir.join(NAME))) {
        Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Adds the recorded settings to options that have no network settings.
///
/// # Errors
/// `InvalidArgument` for a copy of a member's directory; `WrongCluster` if it records another name; as `Identity::load`.
pub fn with_recorded_settings(mut options: NodeConfig) -> Result<NodeConfig> {
    let dir = options.data_dir.clone().filter(|_| !options.has_network_settings());
    let Some((record, dir)) = dir.and_then(|dir| Some((load(&dir)?, dir))) else {
        return Ok(options);
    };
    let Some(membership) = Identity::load(&dir)?.and_then(|identity| identity.membership) else {
        return Ok(options);
    };
    let addressed = record.listen != DEFAULT_LISTEN || record.advertise.is_some();
    // A node that is started with the same default address as before may well have been moved.
    if (addressed || options.same_user_only) && record.origin != origin(&dir)? {
        let cause = "the data directory is a copy of a cluster member's, and would take that member's place; \
                     to move the member here, set listen; to read the copy, use `distkv salvage`";
        return Err(Error::invalid_argument(cause).with("data_dir", dir.display()));
    }
    cluster_name::check(options.cluster_name.as_deref(), record.cluster_name.as_deref())
        .map_err(|error| error.with("data_dir", dir.display()))?;
    options.cluster_name = options.cluster_name.or(record.cluster_name);
    let mut given = TlsConfig::default();
    given.secret = options.tls.secret.clone();
    given.secret_file = options.tls.secret_file.clone();
    if options.tls == given && !options.allow_plaintext {
        if !given.is_enabled() && record.needs_secret {
            let cause = "the member has a secret, which its directory does not record; set secret or secret_file (--secret-file)";
            return Err(Error::new(Kind::Unauthenticated, cause).with("data_dir", dir.display()));
        } else if !given.is_enabled() {
            options.tls = record.tls;
            options.allow_plaintext = record.allow_plaintext;
        } else if record.needs_secret || record.tls.secret_file.is_some() {
            options.tls = record.tls;
            options.tls.secret = given.secret;
            options.tls.secret_file = given.secret_file;
            options.allow_plaintext = record.allow_plaintext;
        }
    }
    if addressed {
        options.same_user_only = record.same_user_only;
        options.all_local_users |= record.all_local_users;
    }
    if options.weight == NodeConfig::default().weight {
        options.weight = record.weight;
    }
    options.listen = record.listen;
    options.advertise = record.advertise;
    options.join = record.join;
    options.ephemeral = record.ephemeral;
    options.http_listen = options.http_listen.or(record.http_listen);
    options.drain_timeout = options.drain_timeout.or(record.drain_timeout);
    options.zone = options.zone.take().or(record.zone);
    options.leader_zone = options.leader_zone.or(record.leader_zone);
    if let (None, Some((location, interval, retention))) =
        (&options.archive.location, record.archive)
    {
        options.archive.location = Some(location);
        options.archive.interval = interval;
        options.archive.retention = retention;
    }
    options.former.get_or_insert((membership.cluster, Vec::new()));
    options.validate().map(|()| options)
}

/// The record never holds the secret itself.
fn without_secret(mut tls: TlsConfig) -> TlsConfig {
    tls.secret = None;
    tls
}
