use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_tape::{StoreError, WriteError};
use futures_util::{StreamExt, TryStreamExt};

use crate::log::{execute, record, server, store, wait_until};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn acknowledged_records_survive_crashes_in_the_middle_of_writes() {
    let mut server = server(&[]);
    store(&server.url()).create(1).await.expect("created");
    server.restart().expect("restarted");
    let tape = store(&server.url()).open(1).await.expect("an empty tape survives too");
    let mut last = 0;
    for _ in 0..3 {
        let acknowledged = Arc::new(AtomicU64::new(last));
        let (writer, count) = (tape.clone(), acknowledged.clone());
        let writing = tokio::spawn(async move {
            loop {
                let first = count.load(Ordering::Relaxed) + 1;
                match writer.write(first, (first..first + 3).map(record).collect()).await {
                    Ok(()) => count.store(first + 2, Ordering::Relaxed),
                    Err(error) => return error,
                }
            }
        });
        let reading = tokio::spawn(tape.read(last).try_for_each(async |_| Ok(())));
        wait_until("records are written", async || {
            acknowledged.load(Ordering::Relaxed) > last + 90
        })
        .await;
        server.kill().expect("killed");
        let error = writing.await.expect("no panic");
        let read = reading.await.expect("no panic");
        assert!(matches!(read, Err(StoreError::Unavailable(_))), "{read:?}");
        let while_down = tape.write(1, vec![record(1)]).await;
        assert!(matches!(while_down, Err(WriteError::Refused(StoreError::Unavailable(_)))));

        server.restart().expect("recovered");
        last = tape.ends().await.expect("it reconnects").last;
        let acknowledged = acknowledged.load(Ordering::Relaxed);
        let may_be_stored = matches!(error, WriteError::Unknown(_)) && last == acknowledged + 3;
        assert!(last == acknowledged || may_be_stored, "{last} of {acknowledged} after {error:?}");
    }
    let found: Vec<_> = tape.read(0).take(last as usize).try_collect().await.expect("read");
    assert!(found.into_iter().eq((1..=last).map(|place| (place, record(place)))));
}

#[tokio::test]
async fn a_write_to_a_suspended_server_has_an_unknown_outcome() {
    let mut server = server(&[]);
    let tape = store(&server.url()).create(1).await.expect("created");
    let mut records = tape.read(0);
    tape.write(1, vec![record(1)]).await.expect("written");
    assert_eq!(records.next().await, Some(Ok((1, record(1)))));
    server.pause().expect("suspended");
    let (written, read) = tokio::join!(tape.write(2, vec![record(2)]), records.next());
    assert!(matches!(written, Err(WriteError::Unknown(_))), "{written:?}");
    assert!(matches!(read, Some(Err(StoreError::Unavailable(_)))), "{read:?}");
    server.unpause().expect("continued");
    let repeated = tape.write(2, vec![record(2)]).await;
    assert!(matches!(repeated, Ok(()) | Err(WriteError::Taken)), "{repeated:?}");
    assert_eq!(tape.ends().await.map(|ends| ends.last), Ok(2));
}

#[tokio::test]
async fn a_deleted_stream_is_reported_and_not_created_again() {
    let server = server(&[]);
    let tape = store(&server.url()).create(1).await.expect("created");
    execute(&server, "FLUSHALL");
    let written = tape.write(1, vec![record(1)]).await;
    assert!(matches!(written, Err(WriteError::Refused(StoreError::Missing(_)))), "{written:?}");
    assert!(matches!(tape.ends().await, Err(StoreError::Missing(_))));
    assert!(matches!(tape.read(0).next().await, Some(Err(StoreError::Missing(_)))));
}

#[tokio::test]
async fn a_full_server_refuses_whole_writes() {
    let server = server(&["maxmemory 4mb", "maxmemory-policy volatile-lru"]);
    let tape = store(&server.url()).create(1).await.expect("created");
    let (records, mut last) = (vec![vec![7; 100_000].into(); 5], 0);
    let error = loop {
        match tape.write(last + 1, records.clone()).await {
            Ok(()) => last += 5,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, WriteError::Refused(StoreError::Full(_))), "{error:?}");
    assert_eq!(tape.ends().await.map(|ends| (ends.first, ends.last)), Ok((1, last)));
    tape.cut(last).await.expect("a cut makes room");
    assert_eq!(tape.write(last + 1, records).await, Ok(()));
}
