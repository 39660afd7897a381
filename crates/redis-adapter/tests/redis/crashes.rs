use catga_host::TokioHost;
use catga_tape::conformance::{crash_suite, stall_suite};
use catga_tape::{StoreError, WriteError};
use futures_util::StreamExt;

use crate::log::{execute, record, server, store};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn acknowledged_records_survive_crashes_in_the_middle_of_writes() {
    let mut server = server(&[]);
    store(&server.url()).create(1).await.expect("created");
    server.restart().expect("restarted");
    let tape = store(&server.url()).open(1).await.expect("an empty tape survives too");
    let set_running = |runs| match runs {
        true => server.restart().expect("recovered"),
        false => server.kill().expect("killed"),
    };
    crash_suite(&TokioHost::current(), tape, set_running).await;
}

#[tokio::test]
async fn a_write_to_a_suspended_server_has_an_unknown_outcome() {
    let mut server = server(&[]);
    let tape = store(&server.url()).create(1).await.expect("created");
    let set_running = |runs| match runs {
        true => server.unpause().expect("continued"),
        false => server.pause().expect("suspended"),
    };
    stall_suite(&*tape, set_running).await;
}

#[tokio::test]
async fn a_deleted_stream_is_reported_and_not_created_again() {
    let server = server(&[]);
    let tape = store(&server.url()).create(1).await.expect("created");
    execute(&server, "FLUSHALL");
    let written = tape.write(1, vec![record(1)]).await;
    assert!(matches!(written, Err(WriteError::Rejected(StoreError::Missing(_)))), "{written:?}");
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
    assert!(matches!(error, WriteError::Rejected(StoreError::Full(_))), "{error:?}");
    assert_eq!(tape.ends().await.map(|ends| (ends.first, ends.last)), Ok((1, last)));
    let space = tape.space().await.expect("the server tells it");
    assert!(space.limit == 4 << 20 && space.used > space.limit / 2, "{space:?}");
    tape.cut(last).await.expect("a cut makes room");
    assert_eq!(tape.write(last + 1, records).await, Ok(()));
}
