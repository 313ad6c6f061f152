//! Opening, closing and dropping a store.

use std::fs;
use std::time::Duration;

use distkv::{Kind, Result};

use crate::{TIMEOUT, eventually, in_memory};

#[tokio::test]
async fn a_directory_is_free_after_a_close_a_drop_and_a_cancelled_open() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let db = distkv::open(&dir).await?;
    db.increment("opens", 1).await?;
    tokio::try_join!(db.close(), db.close())?;
    assert_eq!(db.get("opens").await.unwrap_err().kind(), Kind::Closed);

    // The call outlives its handle.
    let increment = distkv::open(&dir).await?.increment("opens", 1);
    increment.await?;
    distkv::builder().data_dir(&dir).open_shared().await?.increment("opens", 1).await?;
    for millis in [0, 5, 50] {
        tokio::time::timeout(Duration::from_millis(millis), distkv::open(&dir))
            .await
            .ok()
            .transpose()?;
    }
    assert_eq!(distkv::open(&dir).await?.increment("opens", 1).await?, 4);
    Ok(())
}

#[tokio::test]
async fn dropping_an_ephemeral_member_in_a_task_drains_it() -> Result<()> {
    let first = in_memory().await;
    let member = distkv::builder().join([first.node().unwrap().address()]).ephemeral(true);
    let second = member.set("in_memory", true).open().await?;
    second.put("key", "value").timeout(TIMEOUT).await?;
    drop(second);
    assert_eq!(first.get("key").timeout(TIMEOUT).await?.unwrap(), "value");
    eventually(async || first.admin().members().await.unwrap().len() == 1).await;
    Ok(())
}

#[tokio::test]
async fn settings_are_checked_and_not_shown() {
    let builder = distkv::builder().set("token", "secret");
    assert_eq!(format!("{builder:?}"), r#"Builder(["token"])"#);
    let error = builder.ephemeral(true).connect("127.0.0.1:1").await.unwrap_err();
    assert!(error.to_string().contains("setting=`ephemeral`"), "{error}");
}

#[tokio::test]
async fn a_backup_restores_into_a_directory_and_into_a_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let db = in_memory().await;
    let running = in_memory().await;
    let file = dir.path().join("backup");
    let data = dir.path().join("data");
    db.put("key", "value").await?;
    db.admin().backup(&file).await?;
    running.admin().restore(&file).revision_floor(1 << 50).await?;
    distkv::admin::restore(&file, &data).revision_floor(1 << 50).await?;
    for restored in [running, distkv::open(data).await?] {
        assert_eq!(restored.get("key").await?.unwrap(), "value");
        assert!(restored.put("key", "new").await? > 1 << 50);
    }
    Ok(())
}

/// Plain cargo builds RocksDB without hardware CRC32C.
#[test]
fn data_blocks_do_not_use_crc32c() -> Result<()> {
    let dir = tempfile::tempdir()?;
    distkv::open(&dir).wait()?.close().wait()?;
    let files = fs::read_dir(dir.path().join("state"))?.flatten();
    let files = files.filter(|file| file.file_name().to_string_lossy().starts_with("OPTIONS"));
    let options = fs::read_to_string(files.map(|file| file.path()).max().unwrap())?;
    assert!(options.contains("checksum=kXXH3") && !options.contains("checksum=kCRC32c"));
    Ok(())
}

#[test]
fn blocking_in_a_callback_is_refused_before_the_call_starts() -> Result<()> {
    let db = distkv::builder().open().wait()?;
    let (send, receive) = std::sync::mpsc::channel();
    let put = db.put("key", "value");
    db.raw().status().on_ready(move || send.send(put.wait()).unwrap());
    assert_eq!(receive.recv().unwrap().unwrap_err().kind(), Kind::WouldDeadlock);
    assert_eq!(db.get("key").wait()?, None);
    Ok(())
}
