#![allow(clippy::unwrap_used)]

use super::*;

/// Pages without an end, and what tells that they are gone.
fn endless() -> (impl Stream<Item = Result<u64>> + Send + 'static, Arc<()>) {
    let held = Arc::new(());
    let pages = stream::unfold((0, held.clone()), |(page, held)| async move {
        Some((Ok(page), (page + 1, held)))
    });
    (pages, held)
}

#[tokio::test(start_paused = true)]
async fn a_reader_who_takes_nothing_is_given_up_and_one_who_is_slow_is_not() {
    let patience = Duration::from_secs(30);
    let (pages, held) = endless();
    let mut read = hand(pages, None, patience);
    for page in 0..10 {
        assert_eq!(read.next().await.unwrap().unwrap(), page);
        tokio::time::sleep(patience - Duration::from_secs(1)).await;
    }
    tokio::time::sleep(patience * 2).await;
    assert_eq!(Arc::strong_count(&held), 1, "nothing is kept for a reader who takes nothing");
    let rest: Vec<_> = read.collect().await;
    assert_eq!(rest.last().unwrap().as_ref().unwrap_err().kind(), Kind::Timeout);
    assert!(rest.len() <= 3, "{rest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_deadline_is_that_of_the_whole() {
    let began = Instant::now();
    let deadline = Some(began + Duration::from_secs(10));
    let slow = endless().0.then(|page| async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        page
    });
    let read: Vec<_> = hand(slow, deadline, Duration::from_secs(30)).collect().await;
    assert_eq!(read.last().unwrap().as_ref().unwrap_err().kind(), Kind::Timeout);
    assert!((9..=11).contains(&read.len()), "{read:?}");
    assert_eq!(began.elapsed(), Duration::from_secs(10));
}

#[tokio::test]
async fn what_is_under_way_ends_with_its_reader() {
    let (pages, held) = endless();
    let mut read = hand(pages, None, Duration::from_secs(30));
    read.next().await.unwrap().unwrap();
    drop(read);
    while Arc::strong_count(&held) > 1 {
        tokio::task::yield_now().await;
    }
}
