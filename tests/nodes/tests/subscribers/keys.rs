//! The keys that subscribers give to external systems.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use catga::DataDir;
use catga::prelude::*;
use catga::tools::{Which, restore};
use catga_testkit::Wait;
use catga_tests::copy_dir;
use catga_tests::shop::Ordered;
use parking_lot::Mutex;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "bank.pinged", ephemeral)]
struct Pinged;

#[derive(Clone, Default)]
struct Bank(Arc<Mutex<BTreeSet<String>>>);

#[service]
impl Bank {
    /// Fails, so that each backup has the event as a dead letter.
    #[subscriber(name = "charge", each = "cluster", from = "start", on_failure = "pass")]
    async fn charge(
        &self,
        _event: &Ordered,
        tx: &mut Tx,
        delivery: &Delivery,
    ) -> Result<(), Fault> {
        let id: Uuid = tx.new_id();
        self.0.lock().insert(format!("{} {id}", delivery.idempotency_key()));
        Err(Fault::invalid("the bank has not answered"))
    }

    #[subscriber(name = "note", each = "node", from = "start")]
    async fn note(&self, _event: &Ordered, delivery: &Delivery) -> Result<(), Fault> {
        self.0.lock().insert(delivery.idempotency_key());
        Ok(())
    }

    #[subscriber(name = "ping")]
    async fn ping(&self, _event: &Pinged, delivery: &Delivery) -> Result<(), Fault> {
        self.0.lock().insert(delivery.idempotency_key());
        Ok(())
    }
}

impl Bank {
    /// Starts a node that delivers all its events again.
    async fn start(dir: &Path) -> (Node, Self) {
        let bank = Self::default();
        let (service, data) = (bank.clone(), DataDir::new(dir).segment_bytes(4096));
        let builder = Catga::builder().name("bank").service(|_| service).data_dir(data);
        let node = builder.start().await.expect("it starts");
        node.resume_restored().await.expect("resumed");
        for it in node.letters().with_source("charge").all().await.expect("listed") {
            node.letters().retry(&it.id).await.expect("recorded");
        }
        (node, bank)
    }

    async fn keys(&self, count: usize) -> BTreeSet<String> {
        Wait::secs(30).until("all are delivered", || self.0.lock().len() >= count).await;
        self.0.lock().clone()
    }
}

/// `GOLDEN_RESTORED=DIR` writes the directory of the second restore, before its first start. Delete its `reserve`, and
/// truncate the zeros of its log segments to 4 KiB.
#[tokio::test]
async fn restores_change_no_key_and_use_none_twice() {
    let temp = tempfile::tempdir().expect("a directory");
    let (backups, dir) =
        (temp.path().join("backups"), |it: usize| temp.path().join(it.to_string()));
    let (mut kept, mut all) = (BTreeSet::new(), BTreeSet::new());
    for life in 0..3 {
        let (node, bank) = Bank::start(&dir(life)).await;
        assert_eq!(bank.keys(kept.len()).await, kept);
        let order = || node.publish(Ordered { parcel: "a".to_owned(), number: 1 });
        order().await.expect("recorded");
        kept = bank.keys(kept.len() + 2).await;
        node.backup(&backups).await.expect("a backup");
        order().await.expect("recorded, and then lost");
        all.extend(bank.keys(kept.len() + 2).await);
        node.shutdown().await;
        restore(&backups, Which::Latest, dir(life + 1), "bank").await.expect("restored");
        if let Some(golden) = std::env::var_os("GOLDEN_RESTORED").filter(|_| life == 1) {
            copy_dir(&dir(2), &Path::new(&golden).join("data"));
            let keys = serde_json::to_vec_pretty(&kept).expect("JSON");
            fs::write(Path::new(&golden).join("keys.json"), keys).expect("written");
        }
    }
    assert_eq!(all.len(), 12);
}

#[tokio::test]
async fn stored_restores_keep_their_keys() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/restored-twice");
    let keys = fs::read(golden.join("keys.json")).expect("read");
    let keys: BTreeSet<String> = serde_json::from_slice(&keys).expect("JSON");
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&golden.join("data"), dir.path());
    let (node, bank) = Bank::start(dir.path()).await;
    assert_eq!(bank.keys(keys.len()).await, keys);
    node.shutdown().await;
}

#[tokio::test]
async fn data_of_an_earlier_release_repeats_no_key_after_it_has_gone_back() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/restored-twice");
    let stored = fs::read(golden.join("keys.json")).expect("read");
    let stored: BTreeSet<String> = serde_json::from_slice(&stored).expect("JSON");
    let mut all = BTreeSet::new();
    for _ in 0..2 {
        let dir = tempfile::tempdir().expect("a directory");
        copy_dir(&golden.join("data"), dir.path());
        let (node, bank) = Bank::start(dir.path()).await;
        bank.keys(stored.len()).await;
        node.publish(Ordered { parcel: "a".to_owned(), number: 1 }).await.expect("recorded");
        let keys = bank.keys(stored.len() + 2).await;
        // Without the id of the transaction.
        all.extend(
            keys.difference(&stored).filter_map(|key| key.split(' ').next().map(str::to_owned)),
        );
        node.shutdown().await;
    }
    assert_eq!(all.len(), 4, "{all:?}");
}

#[tokio::test]
async fn each_ephemeral_delivery_has_its_own_key() {
    let bank = Bank::default();
    for service in [bank.clone(), bank.clone()] {
        let node = Catga::builder().service(|_| service).start().await.expect("it starts");
        node.publish(Pinged).await.expect("delivered");
        node.publish(Pinged).await.expect("delivered");
    }
    assert_eq!(bank.0.lock().len(), 4);
}
