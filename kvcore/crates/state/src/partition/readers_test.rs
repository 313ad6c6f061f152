use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use futures::FutureExt;
use futures::future::join_all;
use kvcore_types::Kind;

use super::*;

#[tokio::test]
async fn all_reads_complete_with_bounded_concurrency() {
    let readers = Readers::new(THREADS);
    let running = AtomicUsize::new(0);
    let max = AtomicUsize::new(0);
    let counts = Arc::new((running, max));
    let read = |number: usize| {
        let counts = Arc::clone(&counts);
        readers.read(move || {
            let (running, max) = &*counts;
            max.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            std::thread::yield_now();
            running.fetch_sub(1, Ordering::SeqCst);
            Ok(number)
        })
    };
    let done = join_all((0..1000).map(read)).await;
    let numbers: Vec<usize> = done.into_iter().map(Result::unwrap).collect();
    assert_eq!(numbers, (0..1000).collect::<Vec<_>>());
    assert!(counts.1.load(Ordering::SeqCst) <= THREADS);
    // The next read runs whether or not the workers have exited.
    assert_eq!(read(7).await.unwrap(), 7);
}

#[tokio::test]
async fn panicking_read_does_not_affect_others() {
    let readers = Readers::new(THREADS);
    let bad = || readers.read(|| -> Result<()> { panic!("on purpose") });
    for ended in join_all((0..2 * THREADS).map(|_| bad())).await {
        assert_eq!(ended.unwrap_err().kind(), Kind::Internal);
    }
    assert_eq!(readers.read(|| Ok(7)).await.unwrap(), 7);
}

#[tokio::test]
async fn cancelled_reads_do_not_run() {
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
    let mut cancelled = count();
    let mut wanted = count();
    assert!(cancelled.as_mut().now_or_never().is_none());
    assert!(wanted.as_mut().now_or_never().is_none());
    assert_eq!(Arc::strong_count(&done), 3);
    drop(cancelled);
    assert_eq!(Arc::strong_count(&done), 2, "cancellation frees the closure");
    for _ in 0..1000 {
        assert!(count().now_or_never().is_none());
    }
    assert!(readers.0.lock().waiting.len() < 100, "cancelled reads are purged");
    for (release, read) in held {
        drop(release);
        assert!(read.await.unwrap());
    }
    assert_eq!(wanted.await.unwrap(), 0, "the cancelled read did not run");
}

#[test]
fn reads_from_another_thread_share_the_only_thread_of_their_pool() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.max_blocking_threads(1).build().unwrap();
    let pool = BlockingPool::default();
    pool.reserve_thread(runtime.handle());
    pool.set_current();
    let readers = Readers::new(1);
    let done = Arc::new(AtomicUsize::new(0));
    let (release, released) = mpsc::channel::<()>();
    let (report, reported) = mpsc::channel();
    let mut first = Box::pin(readers.read(move || Ok(released.recv().is_err())));
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(first.as_mut().now_or_never().is_none()));
    });
    let count = |_| {
        let done = done.clone();
        let mut read = Box::pin(readers.read(move || Ok(done.fetch_add(1, Ordering::SeqCst))));
        assert!(read.as_mut().now_or_never().is_none());
        read
    };
    let reads = Vec::from_iter((0..10 * TURN).map(count));
    let seen = done.clone();
    pool.submit(Box::new(move || report.send(seen.load(Ordering::SeqCst)).unwrap()));
    drop(release);
    assert_eq!(reported.recv().unwrap(), TURN - 1);
    assert!(runtime.block_on(join_all(reads)).iter().all(Result::is_ok));
    pool.close();
}
