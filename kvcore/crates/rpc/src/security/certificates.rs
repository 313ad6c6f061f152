//! Loads the secret or the PEM files, and reloads them when they change.
//!
//! The files replace those in use only as a set that works: the key matches, the chain is valid under the CA bundle, and
//! a node's certificate names its advertised host. They may therefore be replaced one by one, in any order.
//! The revocation lists are reloaded independently of that set.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use kvcore_runtime::spawn_blocking;
use kvcore_types::access::Principal;
use kvcore_types::config::TlsConfig;
use kvcore_types::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::files::{Current, Files};
use super::pem::invalid_because;
use super::remembered::RememberedFile;
use super::revocation::Revocations;
use super::verifier::expiry;
use super::{secret, server_name};

const POLL: Duration = Duration::from_secs(1);
/// The longest time between two checks of an open connection, in case the wall clock is set.
const RECHECK_SECONDS: u64 = 600;

/// The certificates of one node or client.
pub struct Certificates {
    files: Files,
    current: watch::Sender<Current>,
    reloading: Mutex<ReloadState>,
    rejection: watch::Sender<Option<String>>,
    /// False for a client whose certificate comes from a CA that only the nodes trust.
    check_own_chain: bool,
}

/// State kept between reloads.
struct ReloadState {
    /// The contents of the CRL file when it was last usable.
    crl: Option<Vec<u8>>,
    /// Only a node with a data directory has one.
    remembered: Option<RememberedFile>,
}

impl Certificates {
    /// Loads the files of a client, or of the node at `address`. `None` if TLS is off.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file and its problem.
    pub async fn load(
        config: &TlsConfig,
        address: Option<&str>,
    ) -> Result<Option<Arc<Certificates>>> {
        Certificates::load_remembering(config, address, None).await
    }

    /// As [`load`](Certificates::load). The revocation lists are also saved in the file `remembered`, and those that it
    /// holds stay in force.
    pub async fn load_remembering(
        config: &TlsConfig,
        address: Option<&str>,
        remembered: Option<PathBuf>,
    ) -> Result<Option<Arc<Certificates>>> {
        if !config.is_enabled() {
            return Ok(None);
        }
        let config = config.clone();
        let address = address.map(str::to_owned);
        spawn_blocking(move || Certificates::open(config, address.as_deref(), remembered))
            .await
            .map_err(|error| {
                Error::internal("loading the TLS files was interrupted").because(error)
            })?
            .map(Some)
    }

    /// The blocking form of [`load`](Certificates::load).
    pub fn read(config: &TlsConfig, address: Option<&str>) -> Result<Option<Arc<Certificates>>> {
        config.is_enabled().then(|| Certificates::open(config.clone(), address, None)).transpose()
    }

    fn open(
        config: TlsConfig,
        address: Option<&str>,
        remembered: Option<PathBuf>,
    ) -> Result<Arc<Certificates>> {
        let files = Files::of(config, address.map(server_name).transpose()?)?;
        let contents = files.read()?;
        let crl = files.crl.read()?;
        let remembered = remembered.map(RememberedFile::open).transpose()?;
        let saved = remembered.as_ref().map(|file| file.saved.clone()).unwrap_or_default();
        let current = files.parse(contents, files.lists(crl.as_deref())?, saved.clone())?;
        if files.host.is_some() {
            // An unknown CA's list may have overwritten the right one. That of a former CA is merely left over.
            current.revocations.check_signers(&files.crl.path, &saved)?;
        }
        let this = Certificates {
            files,
            check_own_chain: current.identify(&current.loaded.chain).is_ok(),
            current: watch::Sender::new(current),
            reloading: Mutex::new(ReloadState { crl, remembered }),
            rejection: watch::Sender::new(None),
        };
        let checked = this.save_and_check(&mut this.reloading.lock());
        this.report(checked);
        Ok(Arc::new(this))
    }

    /// When this process's chain and the first of the trusted CAs expire, in seconds since 1970.
    pub fn expiry(&self) -> (Option<u64>, Option<u64>) {
        let loaded = self.current().loaded;
        let earliest = |all: &[CertificateDer<'_>]| all.iter().filter_map(expiry).min();
        (earliest(&loaded.chain), earliest(&loaded.authorities))
    }

    /// How many certificates are revoked here.
    pub fn revoked(&self) -> u64 {
        self.current().revocations.count
    }

    /// A hash that differs between different lists of secrets; 0 without one.
    pub fn secrets_hash(&self) -> u64 {
        self.current().loaded.secrets_hash
    }

    /// Whether a file on disk was rejected or needs repair.
    pub fn reload_failed(&self) -> bool {
        self.rejection.borrow().is_some()
    }

    /// The problem with the files on disk, including the path and the remedy.
    pub fn rejection(&self) -> Option<String> {
        self.rejection.borrow().clone()
    }

    pub(super) fn current(&self) -> Current {
        self.current.borrow().clone()
    }

    /// Whether this process's certificate comes from a secret.
    pub(super) fn has_secret(&self) -> bool {
        self.files.secret.is_some()
    }

    /// The name that the certificate of the node at an address should have, and the others that will do.
    pub(super) fn server_names(
        &self,
        address: &str,
    ) -> Result<(ServerName<'static>, Vec<ServerName<'static>>)> {
        let Files { server_name: chosen, host, .. } = &self.files;
        let loaded = self.current().loaded;
        // Nodes accept each other's hosts in place of a chosen name.
        let by_host = loaded.trusts_files && (chosen.is_none() || host.is_some());
        let mut names = (chosen.iter().cloned())
            .chain(by_host.then(|| server_name(address)).transpose()?)
            .chain(secret::SERVER_NAME.try_into().ok().filter(|_| loaded.trusts_secret))
            .unique();
        let first = names.next().ok_or_else(|| Error::internal("no CA is trusted"))?;
        Ok((first, names.collect()))
    }

    /// Returns when a peer's chain is no longer valid for this principal.
    pub(super) async fn invalidated(&self, chain: &[CertificateDer<'_>], principal: &Principal) {
        let mut changes = self.current.subscribe();
        while self.current().identify(chain).is_ok_and(|now| now == *principal) {
            let left = chain
                .iter()
                .filter_map(|link| expiry(link)?.checked_sub(UnixTime::now().as_secs()))
                .min();
            let wait = Duration::from_secs(left.unwrap_or(0).clamp(1, RECHECK_SECONDS));
            drop(tokio::time::timeout(wait, changes.changed()).await);
        }
    }

    /// Polls the files until it is dropped.
    pub(crate) async fn watch(self: Arc<Self>) {
        loop {
            tokio::time::sleep(POLL).await;
            let this = self.clone();
            let reloaded = spawn_blocking(move || this.reload()).await;
            self.report(reloaded.unwrap_or_else(|interrupted| interrupted.resume()));
        }
    }

    /// Publishes the outcome of a load, and logs each new problem once.
    fn report(&self, outcome: Result<()>) {
        let problem = outcome.as_ref().err();
        // The cause may hold the current time.
        let before = self.rejection.send_replace(problem.map(Error::to_string));
        if let Some(error) = problem
            && !before.is_some_and(|before| before.starts_with(error.message()))
        {
            tracing::warn!(%error, "TLS files were rejected or need repair; the last usable ones stay in use");
        }
    }

    /// Uses whatever is usable, and returns the first problem.
    fn reload(&self) -> Result<()> {
        let mut state = self.reloading.lock();
        let old = self.current();
        let contents = self.files.read();
        let crl = self.files.crl.read();
        let changed = contents
            .map(|contents| Some(contents).filter(|contents| *contents != old.loaded.contents));
        let same_crl = crl.as_ref().is_ok_and(|crl| *crl == state.crl);
        if same_crl && matches!(changed, Ok(None)) && !self.reload_failed() {
            return Ok(());
        }

        let mut installed = old.revocations.installed.clone();
        let listed = crl.and_then(|crl| {
            if !same_crl {
                installed = self.files.lists(crl.as_deref())?;
                state.crl = crl;
            }
            Ok(())
        });
        let remembered = old.revocations.remembered.clone();
        let revocations = Revocations::new(&old.loaded.authorities, installed, remembered);
        let mut new = Current { loaded: old.loaded.clone(), revocations: Arc::new(revocations) };

        let replaced = changed.and_then(|changed| {
            let Some(contents) = changed else { return Ok(()) };
            let lists = &new.revocations;
            let parsed =
                self.files.parse(contents, lists.installed.clone(), lists.remembered.clone())?;
            if self.check_own_chain {
                parsed.identify(&parsed.loaded.chain)?;
            }
            new = parsed;
            Ok(())
        });
        if !Arc::ptr_eq(&new.loaded, &old.loaded) || new.revocations != old.revocations {
            self.current.send_replace(new);
            tracing::info!("reloaded the TLS files");
        }
        let checked = self.save_and_check(&mut state);
        replaced.and(listed).and(checked)
    }

    /// Saves the CRLs in force, and reports problems that need repair but do not block a reload.
    fn save_and_check(&self, state: &mut ReloadState) -> Result<()> {
        let Current { loaded, revocations } = self.current();
        state.remembered.iter_mut().try_for_each(|file| file.save(&revocations.remembered))?;
        if let Some((cert_file, _)) = &self.files.own {
            revocations
                .check(&loaded.chain)
                .map_err(invalid_because(cert_file, "peers refuse this certificate"))?;
        }
        revocations.check_installed(&self.files.crl.path)
    }
}

#[cfg(test)]
#[path = "certificates_test.rs"]
mod tests;
