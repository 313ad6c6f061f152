#![allow(clippy::unwrap_used)]

use super::*;

/// An endless stream, and an `Arc` whose count shows when the stream is dropped.
fn endless() -> (impl Stream<Item = Result<u64>> + Send + 'static, Arc<()>) {
    let held = Arc::new(());
    let pages = stream::unfold((0, held.clone()), |(page, held)| async move {
        Some((Ok(page), (page + 1, held)))
    });
    (pages, held)
}

#[tokio::test(start_paused = true)]
async fn stalled_reader_times_out_but_slow_reader_does_not() {
    let idle_timeout = Duration::from_secs(30);
    let (pages, held) = endless();
    let mut read = read_ahead(pages, None, idle_timeout);
    for page in 0..10 {
        assert_eq!(read.next().await.unwrap().unwrap(), page);
        tokio::time::sleep(idle_timeout - Duration::from_secs(1)).await;
    }
    tokio::time::sleep(idle_timeout * 2).await;
    assert_eq!(Arc::strong_count(&held), 1, "a stalled reader's stream must be dropped");
    let rest: Vec<_> = read.collect().await;
    assert_eq!(rest.last().unwrap().as_ref().unwrap_err().kind(), Kind::Timeout);
    assert!(rest.len() <= 3, "{rest:?}");
}

#[tokio::test(start_paused = true)]
async fn deadline_covers_the_whole_stream() {
    let started = Instant::now();
    let deadline = Some(started + Duration::from_secs(10));
    let slow = endless().0.then(|page| async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        page
    });
    let read: Vec<_> = read_ahead(slow, deadline, Duration::from_secs(30)).collect().await;
    assert_eq!(read.last().unwrap().as_ref().unwrap_err().kind(), Kind::Timeout);
    assert!((9..=11).contains(&read.len()), "{read:?}");
    assert_eq!(started.elapsed(), Duration::from_secs(10));
}

#[tokio::test]
async fn dropping_the_reader_stops_the_task() {
    let (pages, held) = endless();
    let mut read = read_ahead(pages, None, Duration::from_secs(30));
    read.next().await.unwrap().unwrap();
    drop(read);
    while Arc::strong_count(&held) > 1 {
        tokio::task::yield_now().await;
    }
}
