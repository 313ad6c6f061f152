//! Finds the latest state of an archive, and claims it for a new cluster.
//!
//! Claims and records are created only if they are absent. A successor first takes the next place in the epoch's sequence,
//! so no record can follow the one that its claim names.

use std::time::Duration;

use super::Archive;
use super::objects::{
    Claim, Cut, EPOCHS, HEARTBEATS, Heartbeat, Id, Point, RECORDS, Record, encode, epoch_name,
    parse_number,
};
use crate::types::{ClusterId, Error, Kind, Result};

/// The longest time between a cluster's heartbeats, and the time without one after which it is taken to have ended.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(10);
pub(crate) const SILENCE: Duration = Duration::from_secs(30);
/// How many earlier claims a cluster searches for its own.
const SEARCHED_EPOCHS: u64 = 64;

/// The latest epoch.
#[derive(Clone)]
pub(crate) struct Head {
    pub(super) epoch: u64,
    pub(crate) claim: Claim,
    heartbeat: Option<Heartbeat>,
    /// The sequence number of its last record; 0 if it has none.
    pub(super) last: u64,
    pub(super) cut: Option<Cut>,
    pub(crate) is_closed: bool,
}

/// What an archive is to a running cluster.
pub(crate) enum Standing {
    Empty,
    Own(Box<Head>),
    /// Another cluster has taken over from it. The error says so.
    Superseded(Error),
}

impl Head {
    /// The latest state; `None` if no cluster has written one.
    pub(crate) fn point(&self) -> Option<&Point> {
        let Some(cut) = &self.cut else { return self.claim.predecessor.as_ref() };
        let confirmed = self.heartbeat.as_ref().and_then(|it| it.latest.as_ref());
        Some(confirmed.filter(|it| it.record == cut.point.record).unwrap_or(&cut.point))
    }

    /// Whether the epoch's cluster has acknowledged no write that the archive lacks, and never will.
    pub(crate) fn is_final(&self) -> bool {
        self.cut.as_ref().is_some_and(|cut| cut.point.is_final)
    }

    /// Whether that cluster has `join` addresses or several members.
    pub(crate) fn joins(&self) -> bool {
        self.heartbeat.as_ref().map_or(self.claim.joins, |it| it.joins)
    }

    /// Changes with each heartbeat and record.
    pub(crate) fn fingerprint(&self) -> [u64; 3] {
        [self.epoch, self.last, self.heartbeat.as_ref().map_or(0, |it| it.nonce)]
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
    pub(crate) async fn head(&self) -> Result<Option<Head>> {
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
        let known =
            heartbeat.as_ref().and_then(|it| it.latest.as_ref()).map_or(0, |it| it.record.sequence);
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
        let (claim, last) = (self.claim_of(epoch).await?, newest.map_or(known, |id| id.sequence));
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

    /// Fails with `WrongCluster` if the archive is that of another service.
    pub(crate) fn check_name(&self, head: &Head, name: &str) -> Result<()> {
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
    /// `WrongCluster` if it has always been another cluster's.
    pub(crate) async fn standing(&self, name: &str, cluster: ClusterId) -> Result<Standing> {
        let Some(head) = self.head().await? else { return Ok(Standing::Empty) };
        let mut own = head.claim.is_by(cluster);
        if own && !head.is_closed {
            return self.check_name(&head, name).map(|()| Standing::Own(Box::new(head)));
        }
        for epoch in (head.epoch.saturating_sub(SEARCHED_EPOCHS).max(1)..head.epoch).rev() {
            own = own || self.claim_of(epoch).await?.is_by(cluster);
        }
        if own {
            let message = "other instances have taken over the archive, because this cluster had stopped or was silent, so this node has stopped; \
                           its files may hold later writes, which `distkv salvage` can save; delete its directory to join the new cluster";
            return Ok(Standing::Superseded(self.named(Error::new(Kind::WrongCluster, message))));
        }
        self.check_name(&head, name)?;
        let message = "the archive holds the data of another cluster, so this one does not write to it; set archive to an empty prefix or directory";
        Err(self
            .named(Error::new(Kind::WrongCluster, message))
            .with("found", head.claim.cluster.escape_debug()))
    }

    /// Ends an epoch. Returns false if it has a later record than `head`.
    pub(crate) async fn close(&self, head: &Head, time_ms: u64) -> Result<bool> {
        let id = Id { epoch: head.epoch, sequence: head.last.saturating_add(1) };
        Ok(head.is_closed
            || self.create(&id.object(), encode(&Record::Closed { time_ms })?).await?
            || matches!(self.record(id).await?, Record::Closed { .. }))
    }

    /// Claims the epoch after `head`, or the first. Returns `None` if another cluster has written meanwhile.
    pub(crate) async fn claim(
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
