use catga_host::TokioHost;
use catga_servers::MongoSet;
use catga_tape::conformance::{crash_suite, stall_suite};
use catga_tape::{StoreError, WriteError};
use futures_util::StreamExt;
use mongodb::bson::doc;

use crate::log::{TAPE, execute, record, set, store, url, wait_until};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_set_of_one_survives_repeated_crashes_in_the_middle_of_writes() {
    let mut set = set(1);
    let tape = store(&set.url()).create(1).await.expect("created");
    let set_running = |runs| match runs {
        true => _ = set.restart().and_then(|()| set.elect()).expect("recovered"),
        false => set.kill().expect("killed"),
    };
    crash_suite(&TokioHost::current(), tape, set_running).await;
}

#[tokio::test]
async fn a_tape_stays_exact_through_late_writes_foreign_changes_a_stall_and_a_crash() {
    let mut set = set(1);
    a_late_write_at_a_place_that_was_cut_is_void(&set).await;
    a_dropped_collection_is_reported_and_not_created_again(&set).await;
    deleted_documents_are_reported(&set).await;
    let tape = store(&set.url()).create(1).await.expect("created");
    let set_running = |runs| match runs {
        true => set.servers[0].unpause().expect("continued"),
        false => set.servers[0].pause().expect("suspended"),
    };
    stall_suite(&*tape, set_running).await;

    set.restart().and_then(|()| set.elect()).expect("killed and recovered");
    assert_eq!(tape.read(1).next().await, Some(Ok((2, record(2)))));
}

async fn a_late_write_at_a_place_that_was_cut_is_void(set: &MongoSet) {
    let open = async || store(&url(set, "late")).create(1).await.expect("opened");
    let (former, leader) = (open().await, open().await);
    former.write(1, vec![record(1)]).await.expect("written");
    let mut slow = former.read(0);
    assert_eq!(slow.next().await, Some(Ok((1, record(1)))));
    leader.write(2, vec![record(2)]).await.expect("written");
    leader.write(3, vec![record(3), record(4)]).await.expect("written");
    leader.cut(4).await.expect("cut");
    let count =
        async || execute(&set.url(), "late", doc! { "count": TAPE }).await.get_i32("n").ok();
    assert_eq!(count().await, Some(2), "the floor and one batch");

    assert_eq!(former.write(2, vec!["late".into(); 3]).await, Err(WriteError::Taken));
    assert_eq!(count().await, Some(3), "the server has accepted it");
    assert!(matches!(slow.next().await, Some(Err(StoreError::Missing(_)))));
    assert_eq!(leader.read(3).next().await, Some(Ok((4, record(4)))));
    assert_eq!(leader.ends().await.map(|ends| (ends.first, ends.last)), Ok((4, 4)));
    leader.cut(4).await.expect("cut");
    assert_eq!(count().await, Some(2));
}

async fn a_dropped_collection_is_reported_and_not_created_again(set: &MongoSet) {
    let store = store(&url(set, "dropped"));
    let tape = store.create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    execute(&set.url(), "dropped", doc! { "drop": TAPE }).await;
    let written = tape.write(2, vec![record(2)]).await;
    assert!(matches!(written, Err(WriteError::Unknown(_))), "{written:?}");
    let written = tape.write(2, vec![record(2)]).await;
    assert!(matches!(written, Err(WriteError::Rejected(StoreError::Missing(_)))), "{written:?}");
    assert!(matches!(tape.ends().await, Err(StoreError::Missing(_))));
    assert!(matches!(tape.read(1).next().await, Some(Err(StoreError::Missing(_)))));
    assert!(matches!(store.create(1).await, Err(StoreError::Missing(_))));
}

async fn deleted_documents_are_reported(set: &MongoSet) {
    let tape = store(&url(set, "deleted")).create(1).await.expect("created");
    for place in 1..=5 {
        tape.write(place, vec![record(place)]).await.expect("written");
    }
    let mut at_end = tape.read(4);
    assert_eq!(at_end.next().await, Some(Ok((5, record(5)))));
    let deletes = [doc! { "q": { "_id": { "$in": [1, 3, 5] } }, "limit": 0 }];
    execute(&set.url(), "deleted", doc! { "delete": TAPE, "deletes": deletes.to_vec() }).await;

    assert_eq!(tape.ends().await.map(|ends| (ends.first, ends.last)), Ok((2, 4)));
    let read = tape.read(1).collect::<Vec<_>>().await;
    assert!(matches!(read[..], [Ok((2, _)), Err(StoreError::Missing(_))]), "{read:?}");
    let written = tape.write(6, vec![record(6)]).await;
    assert!(matches!(written, Err(WriteError::Unknown(_))), "{written:?}");
    assert!(matches!(at_end.next().await, Some(Err(StoreError::Missing(_)))));
}

#[tokio::test]
async fn a_node_finds_the_survivor_of_a_forced_reconfiguration_that_its_url_lacks() {
    let mut set = set(2);
    let gone = set.elect().expect("a primary");
    let tape = store(&set.servers[gone].url()).create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    let address = set.servers[1 - gone].address();
    let direct = format!("mongodb://{address}/?directConnection=true");
    // Without a checkpoint, the member would want to repeat its initial sync.
    execute(&direct, "admin", doc! { "fsync": 1 }).await;
    set.kill().expect("killed");
    let survivor = &mut set.servers[1 - gone];
    survivor.restart_standalone().expect("started");
    let is_forgotten = |error: StoreError| {
        let error = error.to_string();
        error.contains("cannot reach a primary") && !error.contains(&address)
    };
    wait_until("the driver drops the standalone server", async || {
        tape.ends().await.is_err_and(is_forgotten)
    })
    .await;

    survivor.restart().expect("started");
    let members = [doc! { "_id": i32::from(gone == 0), "host": &address }];
    let name = set.url().split_once("replicaSet=").expect("a name").1.to_owned();
    let config = doc! { "_id": name, "version": 9, "members": members.to_vec() };
    let admin = mongodb::Client::with_uri_str(direct).await.expect("a client").database("admin");
    // The member refuses it until it has loaded its former configuration.
    let force = doc! { "replSetReconfig": config, "force": true };
    wait_until("it is reconfigured", async || admin.run_command(force.clone()).await.is_ok()).await;
    wait_until("the node finds the survivor", async || tape.ends().await.is_ok()).await;
    tape.write(2, vec![record(2)]).await.expect("written");
}
