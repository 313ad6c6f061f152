//! Calls the functions of `docs/rust.md`, and checks what they do. `scripts/test-crate.sh` compiles it with them.

use super::{count_views, reindex, rename, tags};

#[tokio::test]
async fn the_functions_of_the_guide_work() -> distkv::Result<()> {
    let db = distkv::builder().open().await?;
    assert_eq!(tags(&db).await?.unwrap(), ["new", "sale"]);

    db.put("draft", "Hello").await?;
    assert!(rename(&db, "draft", "posts/1").await?);
    assert!(!rename(&db, "draft", "posts/2").await?);

    reindex(&db).await?;
    assert!(db.get("index/cursor").await?.is_some());

    let mut counts = db.watch_prefix("page/").await?;
    db.queue("views").put("page/home").await?;
    count_views(&db, async move { counts.next().await }).await?;
    assert_eq!(db.get("page/home").await?.unwrap(), "1");
    db.close().await
}
