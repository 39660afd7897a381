//! A copy of a data directory, which has the incarnation of its original, beside the backups of that original.

use std::sync::Arc;

use catga::Builder;
use catga::admin::Backups;
use catga_host::Host;
use catga_journal::{DirectoryObjects, Objects};
use catga_testkit::{VirtualHost, run};

use super::*;

const EVERY: Duration = Duration::from_secs(10);

/// A directory and a bucket.
fn stores() -> [fn(&VirtualHost) -> Backups; 2] {
    [
        |_| Backups::new("/backups"),
        |host| {
            let objects = Arc::new(DirectoryObjects::new(host.files(), "/backups"));
            Backups::new("test://bucket").in_objects(objects)
        },
    ]
}

fn shop() -> Builder {
    let service = |n: &mut catga::Wiring| Customers { names: n.projection(), people: n.people() };
    Catga::builder().personal_data(RootKeys::parse(OLD).expect("a key")).service(service)
}

async fn start_in(host: &Arc<VirtualHost>, builder: Builder, dir: &str) -> Node {
    builder.name("node1").host(host.clone()).data_dir(dir).start().await.expect("it starts")
}

async fn rename_often(node: &Node, count: usize) {
    for _ in 0..count {
        rename(node, 9, "Zoe").await.expect("renamed");
    }
}

/// Backs up the customers 1 to 3, and copies `/data` to `/copy`.
async fn back_up_and_copy(host: &Arc<VirtualHost>, backups: &Backups) {
    let node = start_in(host, shop(), "/data").await;
    for customer in 1..=3 {
        rename(&node, customer, "Bob").await.expect("renamed");
    }
    node.backup(backups.clone()).await.expect("a backup");
    node.shutdown().await;
    let copy = DirectoryObjects::new(host.files(), "/copy");
    for path in host.disk().paths().iter().filter(|path| !path.starts_with("/data/reserve")) {
        if let (Ok(name), Ok(bytes)) = (path.strip_prefix("/data"), host.disk().contents(path)) {
            copy.put(&name.to_string_lossy(), bytes.into()).await.expect("copied");
        }
    }
}

/// The people whom a restore of the first backup erases.
fn erased(host: &VirtualHost, backups: &Backups) -> Vec<String> {
    let whole = backups.whole(&host.files(), Which::Number(1)).expect("it is whole");
    whole.erased_people().expect("the list").ids().map(str::to_owned).collect()
}

#[test]
fn a_copy_that_makes_a_backup_does_not_stop_its_running_original() {
    for store in stores() {
        run(1, async |host| {
            let backups = store(&host);
            back_up_and_copy(&host, &backups).await;
            let original = shop().backup_every(EVERY, backups.clone());
            let original = start_in(&host, original, "/data").await;
            host.advance(EVERY).await;
            let copy = start_in(&host, shop(), "/copy").await;
            rename_often(&copy, 10).await;
            let foreign = copy.backup(backups.clone()).await.expect("a backup");
            copy.shutdown().await;

            let newest = || backups.newest(&host.files()).expect("readable").expect("a backup");
            let is_reported = || original.health().degraded.concat().contains("another copy");
            host.advance(EVERY * 3).await;
            assert_eq!((newest(), is_reported()), (foreign, true));
            original.backup(backups.clone()).await.expect("a backup");
            rename_often(&original, 1).await;
            host.advance(EVERY * 3).await;
            assert_eq!((newest().position, is_reported()), (original.position(), false));
        });
    }
}

#[test]
fn a_copy_lists_its_erasures_at_offsets_that_the_original_has_listed() {
    for (store, length) in stores().into_iter().flat_map(|it| [(it, 0), (it, 30)]) {
        run(1, async |host| {
            let backups = store(&host);
            back_up_and_copy(&host, &backups).await;
            let original = start_in(&host, shop(), "/data").await;
            rename_often(&original, 10).await;
            original.backup(backups.clone()).await.expect("a backup");
            original.people().erase(&1_u64, "a letter").await.expect("erased");
            original.shutdown().await;
            assert_eq!(erased(&host, &backups), ["1"]);

            let copy = start_in(&host, shop(), "/copy").await;
            copy.people().erase(&2_u64, "a letter").await.expect("erased");
            rename_often(&copy, length).await;
            copy.backup(backups.clone()).await.expect("a backup");
            assert_eq!(erased(&host, &backups), ["1", "2"]);
            copy.people().erase(&3_u64, "a letter").await.expect("erased");
            host.advance(EVERY).await;
            assert_eq!(erased(&host, &backups), ["1", "2", "3"]);
        });
    }
}

#[test]
fn a_copy_that_continues_the_newest_backup_lists_its_erasures_once_it_is_resumed() {
    for store in stores() {
        run(1, async |host| {
            let backups = store(&host);
            back_up_and_copy(&host, &backups).await;
            let erase_in = async |dir: &str, length: usize, customer: u64| {
                let node = start_in(&host, shop(), dir).await;
                node.list_erasures_beside(backups.clone());
                rename_often(&node, length).await;
                host.advance(EVERY).await;
                node.people().erase(&customer, "a letter").await.expect("erased");
                host.advance(2 * EVERY).await;
                node
            };
            erase_in("/data", 10, 1).await.shutdown().await;
            // The copy lacks that erasure, so it is held.
            let copy = erase_in("/copy", 0, 2).await;
            assert_eq!(erased(&host, &backups), ["1"]);
            copy.resume_restored().await.expect("resumed");
            host.advance(2 * EVERY).await;
            assert_eq!(erased(&host, &backups), ["1", "2"]);
        });
    }
}

#[test]
fn a_rehearsal_erases_no_person_of_production() {
    for store in stores() {
        run(1, async |host| {
            let backups = store(&host);
            back_up_and_copy(&host, &backups).await;
            let machine: Arc<dyn Host> = host.clone();
            let restored = restore_on(&machine, "/backups", Which::Latest, "/trial", "node1");
            restored.await.expect("restored");
            let trial = start_in(&host, shop(), "/trial").await;
            trial.people().erase(&1_u64, "a trial").await.expect("erased");
            trial.backup(backups.clone()).await.expect("a backup");
            trial.shutdown().await;

            let production = start_in(&host, shop(), "/data").await;
            production.list_erasures_beside(backups.clone());
            production.people().erase(&2_u64, "a letter").await.expect("erased");
            production.shutdown().await;
            assert_eq!(erased(&host, &backups), ["2"]);
        });
    }
}
