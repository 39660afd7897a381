//! A release must leave each stored key on its shard, however late the journal has got that key.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga::applications::Sharded;
use catga::errors::StartError;
use catga::tools::check_shards;
use catga::{DataDir, Unique};
use catga_testkit::VirtualHost;
use catga_tests::{load_disk, save_disk};

use super::bank::{MemoryCalls, Shards, assert_refused, run};
use super::placement::{Counter, Deed, Invoice, act, four, keyed, shard};
use catga::prelude::*;

const EMAILS: Unique = Unique::new("email");

/// Shard 0 has all keys except `moved`.
fn shards(count: usize, moved: &'static str) -> Shards {
    let names = ["first", "second", "third"].into_iter().take(count);
    let place = move |key: &str| Some(if key == moved { count - 1 } else { 0 });
    keyed(Shards::placed("club", names, place)).streams::<Counter>().index(EMAILS, Sharded::ByKey)
}

async fn start(host: &Arc<VirtualHost>, shards: Shards) -> Result<Node, StartError> {
    start_over(&MemoryCalls::new(), host, shards).await
}

async fn start_over(
    calls: &MemoryCalls,
    host: &Arc<VirtualHost>,
    shards: Shards,
) -> Result<Node, StartError> {
    let builder = shard(calls, &shards, 0).host(host.clone());
    Box::pin(builder.data_dir(DataDir::new("/data").segment_bytes(1 << 16)).start()).await
}

#[test]
fn an_appended_shard_takes_no_stored_key() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let node = start_over(&calls, &host, shards(2, "")).await.expect("it starts");
        let witness = shard(&calls, &shards(2, ""), 1).host(host.clone());
        let _witness = Box::pin(witness.start()).await.expect("it starts");
        for number in 0..2500 {
            let key = format!("key-{number:04}");
            act(&node, &key, Deed::Count(key.clone())).await.expect("counted");
        }
        act(&node, "ann", Deed::Claim("ann".into(), 1)).await.expect("claimed");
        node.shutdown().await;

        for (moved, stream) in [
            ("key-1024", "`counter/key-1024`"),
            ("key-2048", "`counter/key-2048`"),
            ("key-2499", "`counter/key-2499`"),
            ("ann", "`catga.unique/email/ann`"),
        ] {
            assert_refused(start(&host, shards(3, moved)).await, stream);
        }

        // The same list, with a function that moves the only value of the index.
        assert_refused(start(&host, shards(2, "ann")).await, "`catga.unique/email/ann`");

        start(&host, shards(3, "unused")).await.expect("all stored keys stay");
    });
}

/// Lets executable 1 store `keys` streams on the first of two shards.
async fn store(host: &Arc<VirtualHost>, keys: usize) {
    host.set_build_id(1);
    let calls = MemoryCalls::new();
    let node = start_over(&calls, host, shards(2, "")).await.expect("it starts");
    let witness = shard(&calls, &shards(2, ""), 1).host(host.clone());
    let _witness = Box::pin(witness.start()).await.expect("it starts");
    for number in 0..keys {
        let key = format!("key-{number:04}");
        act(&node, &key, Deed::Count(key.clone())).await.expect("counted");
    }
    node.shutdown().await;
}

/// How often a start of that shard calls its placement function.
async fn checked_by_start(host: &Arc<VirtualHost>) -> usize {
    let checked = Arc::new(AtomicUsize::new(0));
    let counted = checked.clone();
    let list = Shards::placed("club", ["first", "second"], move |_key| {
        counted.fetch_add(1, Ordering::Relaxed);
        Some(0)
    });
    let list = keyed(list).streams::<Counter>().index(EMAILS, Sharded::ByKey);
    start(host, list).await.expect("all stored keys stay").shutdown().await;
    checked.load(Ordering::Relaxed)
}

#[test]
fn a_new_executable_checks_all_stored_keys_and_a_restart_does_not() {
    const KEYS: usize = 2500;
    run(1, async |host| {
        store(&host, KEYS).await;
        assert!(checked_by_start(&host).await < KEYS);

        host.set_build_id(2);
        for _attempt in 0..2 {
            assert_refused(start(&host, shards(2, "key-2499")).await, "`counter/key-2499`");
        }

        host.set_build_id(3);
        assert!(checked_by_start(&host).await >= KEYS);
        assert!(checked_by_start(&host).await < KEYS);
    });
}

/// `GOLDEN_CHECKED_PLACEMENT=DIR` writes the directory.
#[test]
fn a_stored_check_of_all_keys_counts_only_for_its_executable() {
    if let Some(dir) = std::env::var_os("GOLDEN_CHECKED_PLACEMENT") {
        run(1, async |host| {
            // A few more than a restart checks.
            store(&host, 1050).await;
            save_disk(&host, Path::new(&dir));
        });
    }
    run(2, async |host| {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/checked-placement");
        load_disk(&host, &golden).await;
        host.set_build_id(1);
        let by_restart = checked_by_start(&host).await;
        host.set_build_id(2);
        assert!(by_restart < checked_by_start(&host).await);
    });
}

/// Starts shard 0 of four on `dir`.
async fn start_in(dir: &Path, shards: &Shards) -> Result<Node, StartError> {
    Box::pin(shard(&MemoryCalls::new(), shards, 0).data_dir(dir).start()).await
}

#[tokio::test]
async fn data_that_was_stored_without_a_place_needs_a_declaration_that_fits_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let declared = |invoices, others| {
        four().aggregate::<Invoice>(invoices).aggregate::<Counter>(others).index(EMAILS, others)
    };
    let per_shard = declared(Sharded::PerShard, Sharded::PerShard);
    let calls = MemoryCalls::new();
    let first = shard(&calls, &per_shard, 0).data_dir(dir.path());
    let node = Box::pin(first.start()).await.expect("it starts");
    let _witness = Box::pin(shard(&calls, &per_shard, 1).start()).await.expect("it starts");
    for number in 0..20 {
        let name = format!("name-{number}");
        act(&node, "0", Deed::Issue("0".into(), number)).await.expect("issued");
        act(&node, "0", Deed::Count(name.clone())).await.expect("counted");
        act(&node, "0", Deed::Claim(name, 1)).await.expect("claimed");
    }
    node.shutdown().await;
    drop(node);

    let assert_listed = |shards: &Shards, expected: &[&str]| {
        let refusals = check_shards(dir.path(), None, shards).expect("it is readable");
        assert_eq!(refusals.len(), expected.len(), "{refusals:#?}");
        for (refusal, text) in refusals.iter().zip(expected) {
            assert!(refusal.contains(text), "{refusal}");
        }
    };
    assert_listed(&four(), &["`counter` can begin again", "`invoice` can begin again", "`email`"]);

    let by_whole_keys = declared(Sharded::ByKey, Sharded::ByKey);
    let misplaced =
        ["`counter` in this journal", "`invoice` in this journal", "`email` in this journal"];
    assert_listed(&by_whole_keys, &misplaced);

    let fitting = declared(Sharded::ByFirstPart, Sharded::PerShard);
    assert_listed(&fitting, &[]);

    assert_refused(start_in(dir.path(), &by_whole_keys).await, "`Sharded::ByFirstPart`");
    let node = start_in(dir.path(), &fitting).await.expect("no stream moves");
    assert_eq!(act(&node, "0", Deed::Count("name-7".into())).await, Ok("2".into()));
    let taken = act(&node, "0", Deed::Claim("name-7".into(), 2)).await;
    assert!(matches!(taken, Err(Failure::Domain(_))), "{taken:?}");
    node.shutdown().await;
}
