use catga_host::TokioHost;
use catga_journal::Survives;
use catga_tape::WriteError;
use catga_tape::conformance::crash_suite;

use super::{record, server, store};
use crate::table::admin;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn acknowledged_records_survive_crashes_in_the_middle_of_writes() {
    // With these defaults, a crash loses the last commits of other programs.
    let mut server = server(&["synchronous_commit=off", "wal_writer_delay=10s"]);
    let tape = store(&server.url()).create(1).await.expect("created");
    let set_running = |runs| match runs {
        true => server.resume().expect("recovered"),
        false => server.crash().expect("crashed"),
    };
    crash_suite(&TokioHost::current(), tape, set_running).await;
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
    let refused = results.iter().filter(|result| matches!(result, Err(WriteError::Rejected(_))));
    assert_eq!((unknown.count(), refused.count()), (4, 8), "{results:?}");
    let sql = "select count(*) from pg_stat_activity where application_name = 'catga'";
    let connections: i64 = admin(&server).await.query_one(sql, &[]).await.expect("read").get(0);
    assert_eq!(connections, 4, "writes that hang take no more connections than the limit");
    let other = store(&server.url()).open(1).await.expect("opened");
    assert_eq!(other.ends().await.map(|ends| ends.last), Ok(0));
}
