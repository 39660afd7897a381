//! Servers that are killed, suspended, or lose data.

use std::time::Duration;

use bytes::Bytes;
use catga_servers::{Nats, NatsCluster};
use catga_tape::{CallError, StoreError, Tape, WriteError};
use futures_util::StreamExt;
use serde_json::json;

use crate::fixture::{
    STREAM, courier, operate, record, store, tape, wait_until, wait_until_available,
};

const LONG: Duration = Duration::from_secs(30);

/// Repeats the write of the record at `place` until the tape has it.
async fn write(tape: &dyn Tape, place: u64) {
    wait_until(async || match tape.write(place, vec![record(place)]).await {
        Ok(()) => Some(()),
        Err(WriteError::Taken) => {
            tape.ends().await.ok().filter(|ends| ends.last >= place).map(drop)
        }
        Err(WriteError::Unknown(_) | WriteError::Rejected(StoreError::Unavailable(_))) => None,
        Err(error) => panic!("cannot write the place {place}: {error}"),
    })
    .await;
}

/// Reads the places from 1 to `last`, and begins again where an error has ended the reading.
async fn read(tape: &dyn Tape, last: u64) {
    let mut next = 1;
    wait_until(async || {
        let mut records = tape.read(next - 1);
        while next <= last {
            match records.next().await.expect("an error comes before the end") {
                Ok(found) => assert_eq!(found, (next, record(next))),
                Err(StoreError::Unavailable(_)) => return None,
                Err(error) => panic!("cannot read the place {next}: {error}"),
            }
            next += 1;
        }
        Some(())
    })
    .await;
}

#[tokio::test]
async fn records_are_kept_when_the_leader_of_their_stream_is_killed() {
    let mut cluster = NatsCluster::start("").expect("NATS");
    let leader = {
        let _created = tape(cluster.urls()).await;
        wait_until(async || cluster.stream_leader(STREAM)).await
    };
    // Both know only the server that is killed, and learn of the others from it.
    let url = cluster.servers[leader].url();
    let (writer, reader) = (tape(&*url).await, tape(&*url).await);
    let writes = async {
        for place in 1..=200 {
            let kill = async {
                if place == 100 {
                    cluster.servers[leader].kill().expect("it is killed");
                }
            };
            tokio::join!(write(&*writer, place), kill);
        }
    };
    tokio::join!(read(&*reader, 200), writes);
    assert_eq!(
        wait_until_available(async || writer.ends().await).await.map(|ends| ends.last),
        Ok(200)
    );
}

#[tokio::test]
async fn a_restart_ends_readers_and_keeps_records_and_subscriptions() {
    let mut server = Nats::start("").expect("NATS");
    let (store, tape) = (store(server.url()).await, tape(server.url()).await);
    let caller = courier(server.url(), "caller").await.expect("it serves");
    let callee = courier(server.url(), "callee").await.expect("it serves");
    let call = async || caller.call(callee.address(), Bytes::new(), LONG).await;
    assert_eq!(store.swap_pointer(0, record(0)).await, Ok(true));
    write(&*tape, 1).await;
    let mut records = tape.read(0);
    assert_eq!(records.next().await, Some(Ok((1, record(1)))));

    server.kill().expect("it is killed");
    let ended = records.next().await.expect("an error").expect_err("the server is down");
    assert!(ended.to_string().contains("the connection was lost"), "{ended}");
    assert_eq!(records.next().await, None);
    wait_until(async || matches!(call().await, Err(CallError::NotSent(_))).then_some(())).await;
    wait_until(async || {
        tape.ends().await.err().filter(|error| error.to_string().contains("no connection"))
    })
    .await;
    let refused = tape.write(2, vec![Bytes::from_static(b"refused")]).await;
    assert!(
        matches!(refused, Err(WriteError::Rejected(StoreError::Unavailable(_)))),
        "{refused:?}"
    );

    server.restart().expect("it starts");
    write(&*tape, 2).await;
    read(&*tape, 2).await;
    let pointer = wait_until_available(async || store.pointer().await).await;
    assert_eq!(pointer.expect("it is read").map(|pointer| pointer.value), Some(record(0)));
    wait_until(async || call().await.ok()).await;
    let address = callee.address().clone();
    drop(callee);
    let is_gone =
        async || caller.call(&address, Bytes::new(), LONG / 100).await == Err(CallError::Gone);
    wait_until(async || is_gone().await.then_some(())).await;
}

#[tokio::test]
async fn a_suspended_server_leaves_a_write_unknown_and_ends_readers() {
    let mut server = Nats::start("").expect("NATS");
    let tape = tape(server.url()).await;
    write(&*tape, 1).await;
    let mut records = tape.read(0);
    assert_eq!(records.next().await, Some(Ok((1, record(1)))));
    server.pause().expect("it is suspended");
    let (written, ended) = tokio::join!(tape.write(2, vec![record(2)]), records.next());
    assert!(matches!(written, Err(WriteError::Unknown(_))), "{written:?}");
    assert!(matches!(ended, Some(Err(StoreError::Unavailable(_)))), "{ended:?}");
    server.unpause().expect("it continues");
    write(&*tape, 2).await;
    read(&*tape, 2).await;
}

#[tokio::test]
async fn lost_records_can_be_put_back_and_a_lost_stream_is_not_created() {
    let mut server = Nats::start("").expect("NATS");
    let tape = tape(server.url()).await;
    write(&*tape, 1).await;
    server.back_up().expect("it is copied");
    write(&*tape, 2).await;
    server.roll_back().expect("it starts");
    let ends = wait_until_available(async || tape.ends().await).await;
    assert_eq!(ends.map(|ends| ends.last), Ok(1));
    assert_eq!(tape.write(3, vec![record(3)]).await, Err(WriteError::Taken));
    assert_eq!(tape.write(2, vec![record(2), record(3)]).await, Ok(()));

    // The consumer of this reader is healthy, and waits for a place that is far away.
    let ahead = tape.read(100).next().await.expect("an error").expect_err("the stream ends before");
    assert!(ahead.to_string().contains("it ends at the place 3"), "{ahead}");

    operate(&server.url(), &format!("STREAM.DELETE.{STREAM}"), json!({})).await;
    assert!(matches!(tape.write(4, vec![record(4)]).await, Err(WriteError::Unknown(_))));
    assert!(matches!(tape.ends().await, Err(StoreError::Missing(_))));
    assert!(matches!(tape.read(0).next().await, Some(Err(StoreError::Missing(_)))));
}
