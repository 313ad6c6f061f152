//! What reaches the host's subscriber.

use std::env;
use std::process::Command;

/// The log of a process that opens a store, writes and closes it. The global subscriber can be set only once.
fn log_with(filter: &str) -> String {
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "logs::openraft_is_logged_only_on_request", "--nocapture"]);
    let output = child.env("HOST_FILTER", filter).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[tokio::test]
async fn openraft_is_logged_only_on_request() {
    if let Ok(filter) = env::var("HOST_FILTER") {
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
        let db = crate::in_memory().await;
        db.put("key", "value").await.unwrap();
        // The node logs this on its own thread.
        db.admin().colocate("orders/", 1).await.unwrap();
        return db.close().await.unwrap();
    }
    let log = log_with("info");
    assert!(log.contains(" distkv::audit") && !log.contains(" openraft::"), "{log}");
    assert!(log_with("warn,openraft=info").contains(" openraft::"));
    assert!(log_with("debug,openraft=trace").contains(" openraft::"));
}
