//! Repair of damaged histories, as services observe it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::Host;
use catga_testkit::disk::{Call, Fault};
use catga_tests::shop::{CountOrders, CreateOrder, OrderCreated, OrderId, order, shop};
use catga_tests::{TestCluster, name};

/// Creates thirty orders and shuts all nodes down.
async fn with_thirty_orders(cluster: &TestCluster) {
    let nodes = cluster.start_all(|_| shop()).await;
    for number in 0..30 {
        let placed = nodes[number % 3].send(CreateOrder::for_customer("alice")).await;
        placed.expect("an order is placed");
    }
    for node in nodes {
        // The shutdown writes a checkpoint, which moves the history to disk.
        node.shutdown().await;
    }
}

/// A view that is rebuilt waits for the repair, whichever read detects the damage.
#[test]
fn view_waits_for_the_repair_of_the_history() {
    for read in 1..=8 {
        catga_testkit::run(read, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            with_thirty_orders(&cluster).await;
            let (disk, files) = (cluster.host(1).disk(), cluster.host(1).files());
            let views = disk.paths().into_iter().filter(|path| path.starts_with("/data/views"));
            let removed = views.map(|path| files.remove(&path).expect("it is there")).count();
            assert!(removed > 0, "{:?}", disk.paths());
            let cut_short =
                Fault::of(Call::Read).nth(read).error(std::io::ErrorKind::UnexpectedEof);
            disk.fail(cut_short.on(|path| path.extension().is_some_and(|end| end == "history")));
            let nodes = cluster.start_all(|_| shop()).await;
            let count = CountOrders { customer: "alice".to_owned() };
            let counted = nodes[1].ask(count).level(ReadLevel::Linearizable);
            let counted = counted.deadline(Duration::from_secs(20)).await;
            assert_eq!(counted.expect("it is mended"), 30, "read {read}");
        });
    }
}

#[test]
fn checkpoint_that_misses_the_last_segment_waits_for_a_copy() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        with_thirty_orders(&cluster).await;
        let nodes = cluster.start_all(|_| shop()).await;
        // Each node in turn, so that one of them is the leader.
        for (number, node) in nodes.iter().enumerate() {
            let segment = Path::new("/data/journal/history/0000000000000001.history");
            order(node, "alice").await;
            cluster.host(number).files().remove(segment).expect("it is there");
            node.backup("/backups").await.expect("a backup of a new checkpoint");
            order(node, "alice").await;
            assert!(node.health().ready, "{:?}", node.health());
        }
    });
}

/// Delivered orders by subscriber and node.
type Delivered = Arc<Mutex<BTreeSet<(String, OrderId)>>>;

struct Mailers {
    node: String,
    delivered: Delivered,
}

#[service]
impl Mailers {
    #[subscriber(name = "of-each", each = "node", from = "start")]
    async fn of_each(&self, event: &OrderCreated, _: &Delivery) -> Result<(), String> {
        self.delivered.lock().expect("not poisoned").insert((self.node.clone(), event.id));
        Ok(())
    }

    #[subscriber(name = "of-all", each = "cluster", from = "start")]
    async fn of_all(&self, event: &OrderCreated, _: &Delivery) -> Result<(), String> {
        self.delivered.lock().expect("not poisoned").insert(("all".to_owned(), event.id));
        Ok(())
    }
}

/// Subscribers continue after the repair, on each node and on the leader.
#[test]
fn subscribers_continue_after_the_repair_of_the_history() {
    for (read, damaged) in (2..=5).flat_map(|read| (0..3).map(move |number| (read, number))) {
        catga_testkit::run(read, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            with_thirty_orders(&cluster).await;
            let cut_short =
                Fault::of(Call::Read).nth(read).error(std::io::ErrorKind::UnexpectedEof);
            let history = |path: &Path| path.extension().is_some_and(|end| end == "history");
            cluster.host(damaged).disk().fail(cut_short.on(history));
            let delivered = Delivered::default();
            let builder = |number| {
                let mailers = Mailers { node: name(number), delivered: delivered.clone() };
                shop().service(|_| mailers)
            };
            let _nodes = cluster.start_all(builder).await;
            let all = || delivered.lock().expect("not poisoned").len() == 4 * 30;
            cluster.wait_until("all are delivered on all nodes", all).await;
        });
    }
}
