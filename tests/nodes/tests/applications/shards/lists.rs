//! A journal stays the shard that it is. `tests/golden/shards` has shard 0 of each kind, with 3 cents on account 0.

use std::path::Path;

use catga::errors::StartError;
use catga::{Builder, DataDir};
use catga_testkit::Wait;
use catga_tests::copy_dir;

use super::bank::*;

async fn start(builder: Builder, dir: &Path) -> Result<Node, StartError> {
    Box::pin(builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start()).await
}

/// Books 3 cents, and returns the balance.
async fn book(builder: Builder, dir: &Path, account: u64) -> i64 {
    let node = start(builder, dir).await.expect("it starts");
    let balance = node.send(Book(account, 3)).await.expect("booked");
    node.shutdown().await;
    balance
}

fn alone(shards: &Shards, number: usize) -> Builder {
    shard(&MemoryCalls::new(), shards, number)
}

fn without_shards() -> Builder {
    Catga::builder().service(|_| Accounts(0))
}

/// `GOLDEN_SHARDS=DIR` writes such a directory.
#[tokio::test]
async fn only_a_list_with_a_function_may_grow() {
    if let Some(dir) = std::env::var_os("GOLDEN_SHARDS") {
        book(alone(&hashed(4), 0), &Path::new(&dir).join("hashed"), 0).await;
        book(alone(&placed(2), 0), &Path::new(&dir).join("placed"), 0).await;
    }
    let root = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/shards"), root.path());
    let dir = &root.path().join("hashed");
    for other in [alone(&hashed(5), 0), alone(&hashed(4), 1), alone(&placed(2), 0)] {
        assert_refused(start(other, dir).await, "is number 0 of the 4 hashed shards");
    }
    assert_refused(start(without_shards(), dir).await, "this journal is a shard");
    assert_eq!(book(alone(&hashed(4), 0), dir, 0).await, 6);

    let dir = &root.path().join("placed");
    let swapped = keyed(Shards::placed("accounts", ["eu", "us"], |_| Some(1)));
    assert_refused(start(alone(&swapped, 0), dir).await, "has the stream `account/0`");
    assert_eq!(book(alone(&placed(3), 0), dir, 0).await, 6);
    assert_refused(start(alone(&placed(2), 0), dir).await, "no data moves");
}

#[tokio::test]
async fn an_application_with_data_becomes_a_shard_only_if_it_keeps_its_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    book(without_shards(), dir.path(), 1).await;
    assert_refused(start(alone(&hashed(4), 0), dir.path()).await, "use `Shards::placed`");
    assert_eq!(book(alone(&placed(2), 0), dir.path(), 1).await, 6);
}

#[tokio::test]
async fn only_the_first_start_of_a_shard_needs_shard_0() {
    let (dir, calls) = (tempfile::tempdir().expect("a directory"), MemoryCalls::new());
    let first = Box::pin(shard(&calls, &hashed(4), 0).start());
    let (_, first) = tokio::join!(book(shard(&calls, &hashed(4), 1), dir.path(), 1), first);
    first.expect("it starts").shutdown().await;
    assert_eq!(book(alone(&hashed(4), 1), dir.path(), 1).await, 6);
}

#[test]
fn a_new_shard_of_another_list_does_not_start() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        for new in [3, 4]
            .map(|it| shard(&bank.calls, &hashed(5), it))
            .into_iter()
            .chain([alone(&hashed(5), 4)])
        {
            let started = Box::pin(new.host(host.clone()).start()).await;
            assert_refused(started, "only if `accounts-0` has the same list");
        }
    });
}

#[tokio::test]
async fn a_shard_that_has_lost_its_directory_does_not_begin_again() {
    for lost in 0..2 {
        let (root, calls) = (tempfile::tempdir().expect("a directory"), MemoryCalls::new());
        let start_in = async |number, dir| {
            start(shard(&calls, &hashed(4), number), &root.path().join(dir)).await
        };
        let nodes =
            [start_in(0, "a").await, start_in(1, "b").await].map(|it| it.expect("it starts"));
        assert_eq!(nodes[1 - lost].send(Book(lost as u64, 3)).await, Ok(3));
        nodes[lost].shutdown().await;
        assert_refused(start_in(lost, "empty").await, "has had another journal");
        nodes[1 - lost].shutdown().await;
        if lost == 0 {
            let first = start_in(0, "empty").await.expect("no other shard runs");
            let waited = first.send(Book(0, 3)).await.expect_err("no shard confirms its journal");
            assert!(waited.to_string().contains("has an empty journal"), "{waited}");
            let _second = start_in(1, "b").await.expect("it starts");
            Wait::secs(30)
                .until_async("its refusal", async || first.ask(Find(0)).await.is_err())
                .await;
        }
    }
}
