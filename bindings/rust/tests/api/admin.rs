//! The calls for incidents, which the conformance scripts do not cover.

use std::time::Duration;

use distkv::{Kind, Reason};

use crate::{eventually, in_memory};

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_listed_lock_or_election_is_broken_once() {
    let db = in_memory().await;
    let admin = db.admin();
    let _lock = db.lock("billing").await.unwrap();
    let _leadership = db.campaign("billing", "here").await.unwrap();
    let held = admin.locks("bill", 10).await.unwrap().locks;
    assert_eq!(held.len(), 2);
    for lock in &held {
        assert!(admin.break_lock(lock).await.unwrap());
        assert!(!admin.break_lock(lock).await.unwrap());
    }
    assert!(admin.locks("", 10).await.unwrap().locks.is_empty());
}

#[tokio::test]
async fn revoking_the_listed_leases_deletes_their_keys() {
    let db = in_memory().await;
    let lease = db.lease(HOUR).await.unwrap();
    db.put("workers/a", "up").lease(&lease).await.unwrap();
    let listed = db.admin().leases(None, 10).await.unwrap().leases;
    assert_eq!(db.admin().revoke_leases(listed.iter().map(|lease| lease.id)).await.unwrap(), 1);
    assert_eq!(db.get("workers/a").await.unwrap(), None);
}

#[tokio::test]
async fn a_size_quota_refuses_puts_with_its_reason_and_limit() {
    let db = in_memory().await;
    let admin = db.admin();
    db.put("logs/a/1", "text").await.unwrap();
    assert_eq!(admin.usage("logs/", b'/', 10).await.unwrap().total.keys, 1);
    admin.set_size_quota("logs/", Some(0)).await.unwrap();
    assert_eq!(admin.quotas().await.unwrap().sizes[0].prefix, "logs/");
    eventually(async || db.put("logs/a/2", "text").await.is_err()).await;
    let error = db.put("logs/a/2", "text").await.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (Kind::TooLarge, Some(Reason::SizeQuota)));
    assert_eq!(error.field("limit_bytes"), Some("0"));
    admin.set_size_quota("logs/", None).await.unwrap();
    eventually(async || db.put("logs/a/2", "text").await.is_ok()).await;
}

#[tokio::test]
async fn a_prefix_is_restored_beside_newer_keys() {
    let db = in_memory().await;
    let admin = db.admin();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("backup");
    db.put_many([("user/1", "Ada"), ("user/2", "Grace")]).await.unwrap();
    admin.backup(&file).await.unwrap();
    db.delete("user/1").await.unwrap();
    db.put("user/2", "Edith").await.unwrap();

    let counted = admin.restore_prefix(&file, "user/").dry_run().await.unwrap();
    assert_eq!((counted.restored, counted.kept), (1, 1));
    assert_eq!(db.get("user/1").await.unwrap(), None);
    admin.restore_prefix(&file, "user/").overwrite().await.unwrap();
    assert_eq!(db.get("user/1").await.unwrap().unwrap(), "Ada");
    assert_eq!(db.get("user/2").await.unwrap().unwrap(), "Grace");
}
