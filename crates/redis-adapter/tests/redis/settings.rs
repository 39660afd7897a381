use catga_journal::Survives;
use catga_redis_adapter::Redis;
use catga_servers::Port;
use catga_tape::{StoreError, WriteError};
use futures_util::StreamExt;

use crate::log::{WAIT, assert_unusable, execute, record, server, store};

#[tokio::test]
async fn guarantees_follow_the_settings_of_the_server() {
    for (setting, survives) in [
        ("appendfsync always", Survives::PowerLoss),
        ("appendfsync everysec", Survives::Nothing),
        ("appendfsync no", Survives::ProcessEnd),
        ("no-appendfsync-on-rewrite yes", Survives::ProcessEnd),
        ("rename-command CONFIG \"\"", Survives::Nothing),
        ("appendonly no", Survives::Nothing),
    ] {
        let server = server(&[setting]);
        let tape = store(&server.url()).create(1).await.expect("created");
        let guarantees = tape.properties().guarantees;
        assert_eq!((guarantees.log, guarantees.survives), ("redis", survives), "{setting}");
    }
}

#[tokio::test]
async fn no_tape_is_opened_before_the_first_append_only_file_is_written() {
    // The delay is in microseconds for each key.
    let server = server(&["appendonly no", "rdb-key-save-delay 30000000"]);
    let store = store(&server.url());
    store.create(1).await.expect("created");
    execute(&server, "CONFIG SET appendonly yes");
    let opened = store.open(1).await;
    execute(&server, "CONFIG SET appendonly no");
    assert!(matches!(opened, Err(StoreError::Unavailable(_))), "{opened:?}");
}

#[tokio::test]
async fn a_server_that_may_evict_the_journal_is_refused() {
    let mut server = server(&[]);
    let tape = store(&server.url()).create(1).await.expect("created");
    server.set(&["maxmemory-policy allkeys-lru", "rename-command CONFIG \"\""]);
    server.restart().expect("restarted");
    let expected = "maxmemory-policy is allkeys-lru, which may delete the journal: set noeviction";
    let store = store(&server.url());
    assert_eq!(store.pointer().await, Ok(None), "a cache may be asked whether it has a journal");
    assert_unusable(store.create(2).await, expected);
    assert_unusable(store.open(1).await, expected);
    assert_unusable(store.swap_pointer(0, record(1)).await, expected);
    WAIT.until_async("the open tape reconnects", async || {
        match tape.write(1, vec![record(1)]).await {
            Err(WriteError::Unknown(_)) => false,
            written => written.expect_err("it is refused").to_string().contains(expected),
        }
    })
    .await;
}

#[tokio::test]
async fn a_wrong_connection_is_explained() {
    let mut server = server(&["requirepass secret"]);
    let at = format!("127.0.0.1:{}", server.port());
    assert_unusable(Redis::new("http://cache").store("orders"), "write it as host:port");
    assert_unusable(Redis::new(&at).store("{orders}"), "set Catga__App");
    for (address, expected) in [
        (at.clone(), "refuses the user \"default\""),
        (format!("redis://{at}/1"), "refuses the user \"default\""),
        (format!("redis://app:secret@{at}"), "refuses the user \"app\""),
        (format!("{at},password=not-secret"), "refuses the user \"default\""),
        (format!("redis://:secret@{at}/99"), "check the database"),
    ] {
        assert_unusable(store(&address).pointer().await, expected);
    }
    let second = store(&format!("{at},password=secret,defaultDatabase=2"));
    assert_eq!(second.swap_pointer(0, record(1)).await, Ok(true));
    assert_eq!(store(&format!("redis://:secret@{at}")).pointer().await, Ok(None));

    server.kill().expect("killed");
    let down = store(&at).pointer().await;
    let is_down = |why: &String| why.starts_with(&format!("cannot reach Redis at {at} ("));
    assert!(matches!(&down, Err(StoreError::Unavailable(why)) if is_down(why)), "{down:?}");
}

#[tokio::test]
async fn only_a_standalone_primary_is_used() {
    // Nothing listens there, so that the replica keeps its data.
    let (primary, server) = (Port::reserve().expect("a port"), server(&[]));
    let open = async || store(&server.url()).create(1).await.expect("opened");
    let (writer, other, pointers) = (open().await, open().await, store(&server.url()));
    let mut records = writer.read(0);
    writer.write(1, vec![record(1)]).await.expect("written");
    assert_eq!(
        (records.next().await, pointers.pointer().await),
        (Some(Ok((1, record(1)))), Ok(None))
    );
    writer.write(2, vec![record(2)]).await.expect("written");

    execute(&server, &format!("REPLICAOF 127.0.0.1 {}", primary.number()));
    assert_unusable(store(&server.url()).pointer().await, "is a replica: name the primary");
    let written = writer.write(5, vec![record(5)]).await;
    assert!(
        matches!(written, Err(WriteError::Rejected(StoreError::Unavailable(_)))),
        "{written:?}"
    );
    assert!(matches!(records.next().await, Some(Err(StoreError::Unavailable(_)))));
    assert!(matches!(other.ends().await, Err(StoreError::Unavailable(_))));
    assert!(matches!(pointers.pointer().await, Err(StoreError::Unavailable(_))));

    let bus = Port::reserve().expect("a port");
    let shard =
        crate::log::server(&["cluster-enabled yes", &format!("cluster-port {}", bus.number())]);
    assert_unusable(store(&shard.url()).pointer().await, "runs in cluster mode");
}

#[tokio::test]
async fn a_user_needs_only_the_rights_that_the_error_names() {
    let server = server(&["user app on >secret"]);
    let url = server.url().replace("//", "//app:secret@");
    let why = assert_unusable(store(&url).pointer().await, "ACL SETUSER app");
    execute(&server, why.split('`').nth(1).expect("a command"));
    let store = store(&url);
    assert_eq!(store.swap_pointer(0, record(1)).await, Ok(true));
    let tape = store.create(1).await.expect("created");
    tape.write(1, vec![record(1), record(2)]).await.expect("written");
    assert_eq!(tape.properties().guarantees.survives, Survives::PowerLoss);
    tape.cut(2).await.expect("cut");
    assert_eq!(tape.read(1).next().await, Some(Ok((2, record(2)))));

    execute(&server, "ACL SETUSER app -xadd");
    let written = tape.write(3, vec![record(3)]).await;
    assert!(matches!(written, Err(WriteError::Rejected(StoreError::Unusable(_)))), "{written:?}");
}

#[tokio::test]
async fn keys_that_cannot_hold_the_journal_are_refused() {
    let server = server(&[]);
    let store = store(&server.url());
    let foreign = "are not a journal of Catga: set Catga__App";
    store.create(1).await.expect("created");
    execute(&server, "EXPIRE catga:{orders}:tape:1 3600");
    assert_unusable(store.open(1).await, "expires, and the journal with it");
    execute(&server, "SET catga:{orders}:tape:2 text");
    assert_unusable(store.create(2).await, foreign);

    execute(&server, "HSET catga:{orders}:pointer colour blue");
    assert_unusable(store.pointer().await, foreign);
    execute(&server, "HSET catga:{orders}:pointer format 2");
    let newer = "newer Catga (format 2, this build reads 1): nothing was changed";
    assert_unusable(store.pointer().await, newer);
    assert_unusable(store.swap_pointer(0, record(1)).await, newer);
    assert_unusable(store.create(3).await, newer);
}
