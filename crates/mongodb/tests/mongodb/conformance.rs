use std::future::ready;
use std::sync::Arc;

use catga_host::TokioHost;
use catga_journal::Survives;
use catga_mongodb::Mongo;
use catga_servers::MongoSet;
use catga_tape::conformance::{Subject, log_suite, store_suite, tape_suite};
use catga_tape::{StoreError, WriteError};
use futures_util::{StreamExt, TryStreamExt};

use crate::log::{assert_unusable, record, set, store, url};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_set_of_three_keeps_all_contracts_and_survives_its_primary() {
    let mut set = set(3);
    let mongo = Mongo::new(set.url());
    let connect = move |app: String| ready(mongo.store(&app).expect("valid"));
    // More than a page.
    let subject =
        Subject::new(Arc::new(TokioHost::current()), connect).with_backlog_bytes(18 << 20);
    store_suite(&subject).await;
    tape_suite(&subject).await;
    log_suite(&subject).await;

    let direct = format!("{}/?directConnection=true", set.servers[0].url());
    assert_unusable(store(&direct).pointer().await, "would not follow a failover");
    acknowledged_records_survive_the_primary(&mut set).await;
    a_primary_alone_acknowledges_and_shows_nothing(&mut set).await;
}

async fn acknowledged_records_survive_the_primary(set: &mut MongoSet) {
    let tape = store(&url(set, "failover")).create(1).await.expect("created");
    let guarantees = tape.properties().guarantees;
    assert_eq!((guarantees.log, guarantees.survives), ("mongodb", Survives::Failover));
    let mut reader = tape.read(0);
    let writer = tape.clone();
    let writing = tokio::spawn(async move {
        let mut acknowledged = 0;
        while writer.write(acknowledged + 1, vec![record(acknowledged + 1)]).await.is_ok() {
            acknowledged += 1;
        }
        acknowledged
    });
    for place in 1..=30 {
        assert_eq!(reader.next().await, Some(Ok((place, record(place)))));
    }
    let primary = set.elect().expect("a primary");
    set.servers[primary].kill().expect("killed");
    let acknowledged = writing.await.expect("no panic");
    assert_ne!(set.elect().expect("another primary"), primary);

    let next = acknowledged + 1;
    let repeated = tape.write(next, vec![record(next)]).await;
    assert!(matches!(repeated, Ok(()) | Err(WriteError::Taken)), "{repeated:?}");
    let read: Result<Vec<_>, _> = tape.read(0).take(next as usize).try_collect().await;
    assert_eq!(read, Ok((1..=next).map(|place| (place, record(place))).collect()));
    assert_eq!(tape.ends().await.map(|ends| ends.last), Ok(next));
    let ended = reader.try_for_each(async |_| Ok(())).await;
    assert!(matches!(ended, Err(StoreError::Unavailable(_))), "tape 4: {ended:?}");
}

/// One member is down already.
async fn a_primary_alone_acknowledges_and_shows_nothing(set: &mut MongoSet) {
    let open = async || store(&url(set, "alone")).create(1).await.expect("opened");
    let (tape, other) = (open().await, open().await);
    tape.write(1, vec![record(1)]).await.expect("written");
    let primary = set.elect().expect("a primary");
    for (_, server) in set.servers.iter_mut().enumerate().filter(|(index, _)| *index != primary) {
        server.kill().expect("killed");
    }
    let written = tape.write(2, vec![record(2)]).await;
    assert!(matches!(written, Err(WriteError::Unknown(_))), "{written:?}");
    // On a slow machine the primary has stepped down by now.
    let ends = other.ends().await.map(|ends| ends.last);
    assert!(matches!(ends, Ok(1) | Err(StoreError::Unavailable(_))), "{ends:?}");
}
