//! Tests of the queue for hashes.

use std::sync::mpsc;

use futures::FutureExt;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_long_queue_begins_with_the_newest_login_and_drops_one_whose_caller_has_gone() {
    let hasher = PasswordHasher::default();
    let _other_thread = hasher.permits.try_acquire().unwrap();
    let (finish, finished) = mpsc::channel::<()>();
    let mut running = hasher.run(TIMEOUT, move || finished.recv().ok().and(None)).boxed();
    assert!(futures::poll!(&mut running).is_pending());

    let (record, order) = mpsc::channel();
    let mut waiting = Vec::new();
    let gone = 2 * SHORT_QUEUE;
    for number in 0..=gone {
        let record = record.clone();
        let work = move || record.send(number).ok().map(|()| unfinished_hash());
        let mut login = hasher.run(TIMEOUT, work).boxed();
        assert!(futures::poll!(&mut login).is_pending());
        waiting.push(login);
    }
    waiting.pop();
    drop(finish);
    futures::future::try_join_all(waiting).await.unwrap();
    let order = Vec::from_iter(order.try_iter());
    assert_eq!(order[..2], [gone - 1, gone - 2]);
    assert!(order.len() == gone && order.contains(&0) && !order.contains(&gone), "{order:?}");
}

#[tokio::test(start_paused = true)]
async fn a_login_whose_time_runs_out_is_refused_as_busy_and_never_checked() {
    let hasher = PasswordHasher::default();
    let _all_threads = hasher.permits.try_acquire_many(MAX_CONCURRENT as u32).unwrap();
    let refused = hasher.run(TIMEOUT, || unreachable!("it has no turn")).await.unwrap_err();
    let AccessError::Replica(Response::Refused { why, .. }) = refused else { panic!("{refused}") };
    assert!(matches!(why, RefusalReason::Busy { .. }), "{why:?}");
}
