//! Finds the latest state of an archive, and claims it for a new cluster.
//!
//! Claims and records are created only if they are absent. A successor first takes the next place in the epoch's sequence,
//! so no record can follow the one that its claim names.

use std::time::Duration;

use kvcore_types::{ClusterId, Error, Kind, Result};

use super::Archive;
use super::objects::{
    Claim, Cut, EPOCHS, HEARTBEATS, Heartbeat, Id, Point, RECORDS, Record, encode, epoch_name,
    parse_number,
};

/// The longest time between a cluster's heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(10);
/// The time without a heartbeat after which a cluster is taken to have ended.
pub const SILENCE: Duration = Duration::from_secs(30);
/// How many earlier claims a cluster searches for its own.
const SEARCHED_EPOCHS: u64 = 64;

/// The latest epoch.
#[derive(Clone)]
pub struct Head {
    pub(super) epoch: u64,
    /// The claim that began the epoch.
    pub claim: Claim,
    heartbeat: Option<Heartbeat>,
    /// The sequence number of its last record; 0 if it has none.
    pub(super) last: u64,
    pub(super) cut: Option<Cut>,
    /// Whether the epoch has been closed.
    pub is_closed: bool,
}

/// What an archive is to a running cluster.
pub enum Standing {
    /// No cluster has claimed it.
    Empty,
    /// This cluster has the latest claim.
    Own(Box<Head>),
    /// Its epoch was closed after a final record, so its successor has all that it has acknowledged. The error says so.
    Ended(Error),
    /// Its epoch was closed without one. The error says so.
    Superseded(Error),
}

impl Head {
    /// The latest state; `None` if no cluster has written one.
    pub fn point(&self) -> Option<&Point> {
        let Some(cut) = &self.cut else { return self.claim.predecessor.as_ref() };
        let confirmed = self.heartbeat.as_ref().and_then(|heartbeat| heartbeat.latest.as_ref());
        // The heartbeat follows its record, so it may still name an earlier one.
        Some(confirmed.filter(|point| point.record == cut.point.record).unwrap_or(&cut.point))
    }

    /// Whether the epoch's cluster has acknowledged no write that the archive lacks, and never will.
    pub fn is_final(&self) -> bool {
        self.cut.as_ref().is_some_and(|cut| cut.point.is_final)
    }

    /// The number of the stop in the epoch's last record.
    pub fn stop(&self) -> u64 {
        self.cut.as_ref().map_or(0, |cut| cut.point.stop)
    }

    /// Whether no cluster has had the archive before.
    pub fn is_first(&self) -> bool {
        self.epoch == 1
    }

    /// Whether the archive will never get more of that cluster's writes than it has, wherever its members are.
    pub fn has_ended(&self) -> bool {
        self.is_final() || self.is_closed
    }

    /// Whether that cluster has gone on with another archive or none, so that it has newer data elsewhere.
    pub fn is_abandoned(&self) -> bool {
        self.heartbeat
            .as_ref()
            .is_some_and(|heartbeat| heartbeat.abandoned_after == Some(self.last))
    }

    /// Whether that cluster has `join` addresses or several members.
    pub fn joins(&self) -> bool {
        self.heartbeat.as_ref().map_or(self.claim.joins, |heartbeat| heartbeat.joins)
    }

    /// Changes with each heartbeat and record.
    pub fn fingerprint(&self) -> [u64; 3] {
        [self.epoch, self.last, self.heartbeat.as_ref().map_or(0, |heartbeat| heartbeat.nonce)]
    }
}

impl Archive {
    /// The epochs after one.
    pub(super) async fn epochs_after(&self, epoch: u64) -> Result<Vec<u64>> {
        let after = if epoch == 0 { String::new() } else { epoch_name(epoch) };
        Ok(self.list(EPOCHS, &after).await?.iter().filter_map(|name| parse_number(name)).collect())
    }

    /// Reads the latest epoch; `None` if the archive is empty.
    ///
    /// # Errors
    /// `Corruption` if an object is missing, so that the state would be older than the one last written.
    pub async fn head(&self) -> Result<Option<Head>> {
        // Another process may have written between two requests.
        match self.read_head().await {
            Err(error) if error.kind() == Kind::Corruption => self.read_head().await,
            head => head,
        }
    }

    async fn read_head(&self) -> Result<Option<Head>> {
        let epoch = self.epochs_after(0).await?.last().copied().unwrap_or(0);
        let beat = format!("{HEARTBEATS}/{}", epoch_name(epoch));
        let heartbeat: Option<Heartbeat> = if epoch == 0 { None } else { self.read(&beat).await? };
        let known = heartbeat
            .as_ref()
            .and_then(|heartbeat| heartbeat.latest.as_ref())
            .map_or(0, |point| point.record.sequence);
        // Only records after the heartbeat's are listed. If there is none, that one is read by name, so its loss is an error.
        let listed = self.list(RECORDS, &Id { epoch, sequence: known }.name()).await?;
        let newest = listed.iter().rev().find_map(|name| Id::parse(name));
        if let Some(later) = newest.filter(|id| id.epoch > epoch) {
            return Err(
                self.damaged(&format!("{EPOCHS}/{}", epoch_name(later.epoch)), "is missing")
            );
        }
        if epoch == 0 {
            return Ok(None);
        }
        let claim = self.claim_of(epoch).await?;
        let last = newest.map_or(known, |id| id.sequence);
        let mut head = Head { epoch, claim, heartbeat, last, cut: None, is_closed: false };
        if last > 0 {
            head.cut = match self.record(Id { epoch, sequence: last }).await? {
                Record::Cut(cut) => Some(*cut),
                Record::Closed { .. } if last == 1 => None,
                Record::Closed { .. } => Some(self.cut(Id { epoch, sequence: last - 1 }).await?),
            };
            head.is_closed = head.cut.as_ref().is_none_or(|cut| cut.point.record.sequence < last);
        }
        // Without it, the loss of the last records would go unnoticed.
        if head.cut.is_some() && head.heartbeat.is_none() {
            return Err(self.damaged(&beat, "is missing"));
        }
        Ok(Some(head))
    }

    /// Whether no later epoch has been claimed. It takes one request.
    pub async fn is_latest(&self, head: &Head) -> Result<bool> {
        Ok(self.epochs_after(head.epoch - 1).await? == [head.epoch])
    }

    /// Fails with `WrongCluster` if the archive is that of another service.
    pub fn check_name(&self, head: &Head, name: &str) -> Result<()> {
        if head.claim.name == name {
            return Ok(());
        }
        let message =
            "the archive belongs to a cluster with another name; check archive and cluster_name";
        let found = String::from_iter(head.claim.name.escape_debug().take(128));
        Err(self
            .named(Error::new(Kind::WrongCluster, message))
            .with("given", name)
            .with("found", found))
    }

    /// Whether a cluster may write the archive.
    ///
    /// # Errors
    /// `WrongCluster` if it has always been another cluster's; `InvalidArgument` if it has not been created.
    pub async fn standing(&self, name: &str, cluster: ClusterId) -> Result<Standing> {
        let Some(head) = self.head().await? else {
            self.check_created(name).await?;
            return Ok(Standing::Empty);
        };
        if head.claim.is_by(cluster) {
            if head.is_closed {
                return Ok(self.after_close(head.is_final()));
            }
            self.check_name(&head, name)?;
            return Ok(Standing::Own(Box::new(head)));
        }
        let mut successor = head.claim.clone();
        for epoch in (head.epoch.saturating_sub(SEARCHED_EPOCHS).max(1)..head.epoch).rev() {
            let claim = self.claim_of(epoch).await?;
            if claim.is_by(cluster) {
                let was_final = successor.predecessor.is_some_and(|point| point.is_final);
                return Ok(self.after_close(was_final));
            }
            successor = claim;
        }
        self.check_name(&head, name)?;
        let message = "the archive holds the data of another cluster, so this one does not write to it; if a script has created this directory \
                       before the service's first start, delete it and give the script the service's settings; otherwise use a new archive";
        Err(self
            .named(Error::new(Kind::WrongCluster, message))
            .with("found", head.claim.cluster.escape_debug()))
    }

    /// The standing of a cluster whose epoch is closed.
    fn after_close(&self, was_final: bool) -> Standing {
        let stopped = |message| self.named(Error::new(Kind::WrongCluster, message));
        if was_final {
            return Standing::Ended(stopped(
                "other instances have taken over the archive, with all writes of this cluster, so this node has stopped; \
                 delete its directory to join the new cluster",
            ));
        }
        Standing::Superseded(stopped(
            "other instances have taken over the archive, because this cluster was silent or had lost its quorum, so this node has stopped; \
             its files may hold later writes, which `distkv salvage` can save; delete its directory to join the new cluster",
        ))
    }

    /// Ends an epoch. Returns false if it has a later record than `head`.
    pub async fn close(&self, head: &Head, time_ms: u64) -> Result<bool> {
        let id = Id { epoch: head.epoch, sequence: head.last.saturating_add(1) };
        // Another successor may have closed it first. Its record has another time, so `create` does not recognize it.
        Ok(head.is_closed
            || self.create(&id.object(), encode(&Record::Closed { time_ms })?).await?
            || matches!(self.record(id).await?, Record::Closed { .. }))
    }

    /// Notes that the cluster goes on without this archive. Its next heartbeat or record, if it returns, undoes that.
    pub async fn abandon(&self, head: &Head) -> Result<()> {
        let heartbeat = Heartbeat {
            nonce: rand::random(),
            joins: head.joins(),
            latest: head.heartbeat.as_ref().and_then(|heartbeat| heartbeat.latest.clone()),
            abandoned_after: Some(head.last),
        };
        self.put(&format!("{HEARTBEATS}/{}", epoch_name(head.epoch)), encode(&heartbeat)?).await
    }

    /// When an epoch was claimed, by the store's own clock if it has one.
    pub async fn claimed_ms(&self, head: &Head) -> Result<Option<u64>> {
        self.date_ms(&format!("{EPOCHS}/{}", epoch_name(head.epoch))).await
    }

    /// Claims the epoch after `head`, or the first. Returns `None` if another cluster has written meanwhile.
    pub async fn claim(
        &self,
        head: Option<&Head>,
        claim: Claim,
        time_ms: u64,
    ) -> Result<Option<Head>> {
        self.check_conditional_writes().await?;
        if let Some(head) = head
            && !self.close(head, time_ms).await?
        {
            return Ok(None);
        }
        let epoch = head.map_or(0, |head| head.epoch) + 1;
        let won = self.create(&format!("{EPOCHS}/{}", epoch_name(epoch)), encode(&claim)?).await?;
        Ok(won.then_some(Head {
            epoch,
            claim,
            heartbeat: None,
            last: 0,
            cut: None,
            is_closed: false,
        }))
    }
}
