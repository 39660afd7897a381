use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_journal::Survives;
use catga_tape::{StoreError, WriteError};
use futures_util::{StreamExt, TryStreamExt};

use super::{record, server, store};
use crate::table::{admin, wait_until};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn acknowledged_records_survive_crashes_in_the_middle_of_writes() {
    // With these defaults, a crash loses the last commits of other programs.
    let mut server = server(&["synchronous_commit=off", "wal_writer_delay=10s"]);
    let tape = store(&server.url()).create(1).await.expect("created");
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
        server.crash().expect("crashed");
        let error = writing.await.expect("no panic");
        let read = reading.await.expect("no panic");
        assert!(matches!(read, Err(StoreError::Unavailable(_))), "{read:?}");
        let while_down = tape.write(1, vec![record(1)]).await;
        assert!(matches!(while_down, Err(WriteError::Refused(StoreError::Unavailable(_)))));

        server.resume().expect("recovered");
        last = tape.ends().await.expect("it reconnects").last;
        let acknowledged = acknowledged.load(Ordering::Relaxed);
        let may_be_stored = matches!(error, WriteError::Unknown(_)) && last == acknowledged + 3;
        assert!(last == acknowledged || may_be_stored, "{last} of {acknowledged} after {error:?}");
    }
    let found: Vec<_> = tape.read(0).take(last as usize).try_collect().await.expect("read");
    assert!(found.into_iter().eq((1..=last).map(|place| (place, record(place)))));
}

#[tokio::test]
async fn a_record_is_neither_acknowledged_nor_read_without_its_synchronous_standby() {
    let mut server = server(&[]);
    store(&server.url()).create(1).await.expect("created");
    server.set(&["fsync=on", "synchronous_standby_names=absent", "synchronous_commit=local"]);
    server.stop().and_then(|()| server.resume()).expect("restarted");
    let tape = store(&server.url()).open(1).await.expect("opened");
    assert_eq!(
        tape.properties().guarantees.survives,
        Survives::PowerLoss,
        "the wait can be cancelled"
    );

    let writes: Vec<_> = (0..12).map(|_| tape.write(1, vec![record(1)])).collect();
    let results = futures_util::future::join_all(writes).await;
    let unknown = results.iter().filter(|result| matches!(result, Err(WriteError::Unknown(_))));
    let refused = results.iter().filter(|result| matches!(result, Err(WriteError::Refused(_))));
    assert_eq!((unknown.count(), refused.count()), (4, 8), "{results:?}");
    let sql = "select count(*) from pg_stat_activity where application_name = 'catga'";
    let connections: i64 = admin(&server).await.query_one(sql, &[]).await.expect("read").get(0);
    assert_eq!(connections, 4, "writes that hang take no more connections than the limit");
    let other = store(&server.url()).open(1).await.expect("opened");
    assert_eq!(other.ends().await.map(|ends| ends.last), Ok(0));
}
