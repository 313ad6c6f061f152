use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use futures::FutureExt;
use futures::future::join_all;

use super::*;
use crate::types::Kind;

#[tokio::test]
async fn all_reads_are_done_and_few_at_once() {
    let (readers, running, most) =
        (Readers::new(THREADS), AtomicUsize::new(0), AtomicUsize::new(0));
    let counts = Arc::new((running, most));
    let read = |number: usize| {
        let counts = Arc::clone(&counts);
        readers.read(move || {
            let (running, most) = &*counts;
            most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            std::thread::yield_now();
            running.fetch_sub(1, Ordering::SeqCst);
            Ok(number)
        })
    };
    let done = join_all((0..1000).map(read)).await;
    let numbers: Vec<usize> = done.into_iter().map(Result::unwrap).collect();
    assert_eq!(numbers, (0..1000).collect::<Vec<_>>());
    assert!(counts.1.load(Ordering::SeqCst) <= THREADS);
    // The threads are gone by now, or go on: either way there is somebody for the next.
    assert_eq!(read(7).await.unwrap(), 7);
}

#[tokio::test]
async fn a_read_that_panics_ends_no_other() {
    let readers = Readers::new(THREADS);
    let bad = || readers.read(|| -> Result<()> { panic!("on purpose") });
    for ended in join_all((0..2 * THREADS).map(|_| bad())).await {
        assert_eq!(ended.unwrap_err().kind(), Kind::Internal);
    }
    assert_eq!(readers.read(|| Ok(7)).await.unwrap(), 7);
}

#[tokio::test]
async fn what_nobody_waits_for_is_not_read() {
    let readers = Readers::new(THREADS);
    let hold = |_| {
        let (release, released) = mpsc::channel::<()>();
        let mut read = Box::pin(readers.read(move || Ok(released.recv().is_err())));
        assert!(read.as_mut().now_or_never().is_none());
        (release, read)
    };
    let held: Vec<_> = (0..THREADS).map(hold).collect();
    let done = Arc::new(AtomicUsize::new(0));
    let count = || {
        let done = Arc::clone(&done);
        Box::pin(readers.read(move || Ok(done.fetch_add(1, Ordering::SeqCst))))
    };
    let (mut given_up, mut wanted) = (count(), count());
    assert!(given_up.as_mut().now_or_never().is_none());
    assert!(wanted.as_mut().now_or_never().is_none());
    assert_eq!(Arc::strong_count(&done), 3);
    drop(given_up);
    assert_eq!(Arc::strong_count(&done), 2, "what it held is gone with it");
    for _ in 0..1000 {
        assert!(count().now_or_never().is_none());
    }
    assert!(readers.0.lock().waiting.len() < 100, "those that were given up make no queue");
    for (release, read) in held {
        drop(release);
        assert!(read.await.unwrap());
    }
    assert_eq!(wanted.await.unwrap(), 0, "the one before it was not done");
}
