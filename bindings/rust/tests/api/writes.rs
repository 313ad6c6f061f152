//! A write returns `Ok` only if it was applied.

use std::collections::BTreeMap;
use std::time::Duration;

use distkv::{Db, FromJson, Json, Kind, Result, Write};
use kvcore::api::Expiry;

use crate::{TIMEOUT, in_memory};

/// Borrows its arguments, which must not keep the future from being `Send`.
async fn append(db: &Db, key: &str, item: &u8) -> Result<()> {
    db.transact(async |tx| {
        let mut list: Vec<u8> = tx.get(key).await?.json()?.unwrap_or_default();
        list.push(*item);
        tx.put(key, Json(&list)).await
    })
    .timeout(TIMEOUT)
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transactions_in_tasks_all_commit() -> Result<()> {
    let db = in_memory().await;
    let tasks = (0..20).map(|item| {
        let db = db.clone();
        tokio::spawn(async move { append(&db, "list", &item).await.unwrap() })
    });
    futures::future::try_join_all(tasks).await.unwrap();
    let mut list: Vec<u8> = db.get("list").await?.json()?.unwrap();
    list.sort_unstable();
    assert_eq!(list, Vec::from_iter(0..20));
    Ok(())
}

#[tokio::test]
async fn an_ignored_error_of_a_write_fails_the_commit() -> Result<()> {
    let db = in_memory().await;
    let committed = db.transact(async |tx| {
        assert!(tx.put("bad", Json(BTreeMap::from([((1, 2), 3)]))).await.is_err());
        tx.put("good", "1").await
    });
    assert_eq!(committed.await.unwrap_err().kind(), Kind::InvalidArgument);
    assert_eq!(db.count("").await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_call_that_is_not_awaited_fails_the_commit() -> Result<()> {
    let db = in_memory().await;
    let committed = db.transact(async |tx| {
        let _forgotten = tx.delete("stock");
        tx.put("order", "placed").await
    });
    assert_eq!(committed.await.unwrap_err().kind(), Kind::InvalidArgument);
    assert_eq!(db.count("").await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_transaction_that_outruns_its_increment_commits_all_or_nothing() -> Result<()> {
    let db = in_memory().await;
    for _ in 0..20 {
        let tx = db.raw().begin_transaction(Default::default())?;
        tx.put("order".into(), "placed".into(), Expiry::Never)?;
        let _running = tx.increment("stock".into(), -1, Default::default());
        let written = if tx.try_commit().await.is_ok() { 2 } else { 0 };
        assert_eq!(db.count("").await?, written);
        db.delete("order").await?;
        db.delete("stock").await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_error_of_one_key_fails_the_call() -> Result<()> {
    let db = in_memory().await;
    let lease = db.lease(TIMEOUT).await?;
    lease.revoke().await?;
    let put = || db.put_many([("a", "1"), ("b", "2")]).lease(&lease);
    assert_eq!(put().await.unwrap_err().kind(), Kind::NotFound);
    assert!(matches!(put().by_partition().per_key().await?[..], [Err(_), Err(_)]));

    let expiring = db.batch([Write::put("a", "1").ttl(Duration::from_secs(1))]);
    assert_eq!(expiring.await.unwrap_err().kind(), Kind::InvalidArgument);
    Ok(())
}

#[test]
fn a_decoding_error_names_the_type_but_not_the_value() {
    let error = distkv::Bytes::from(r#""secret""#).json::<u32>().unwrap_err().to_string();
    assert!(error.contains("type=`u32`") && !error.contains("secret"), "{error}");
}
