//! Backups share the copy of a large view, and forgetting waits for that.

use catga::admin::Backup;
use catga::tools;
use catga_testkit::SkippingHost;
use catga_tests::leader;

use super::*;

/// The size of the pieces in which a backup stores a view. Each new copy of a changed view sends at least one.
const PIECE_BYTES: u64 = 256 << 10;

/// A projection that is large enough to hold forgetting for a few minutes.
#[derive(Default, Serialize, Deserialize)]
struct Scans(Vec<u64>);

#[projection(name = "scans")]
impl Scans {
    /// The numbers look random, so that no compression shrinks them.
    fn paid(&mut self, event: &Paid) {
        let count = if event.cart == 0 { 30_000 } else { 1 };
        let mut number = u64::from(event.cart) + 1;
        for _ in 0..count {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            self.0.push(number);
        }
    }
}

fn with_scans() -> Builder {
    till(|n| _ = n.projection::<Scans>()).service(|n| Reports(n.projection()))
}

/// The number of payments that are not forgotten.
async fn kept_payments(node: &Node) -> usize {
    node.events().of::<Paid>().page(100).await.expect("a page").events.len()
}

async fn back_up(node: &Node) -> Backup {
    let backup = node.backup("/backups").await.expect("a backup");
    assert_eq!(backup.lacking, [""; 0]);
    backup
}

#[tokio::test]
async fn backups_share_one_copy_of_a_table_and_each_restores_all_rows() {
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    let host = Arc::new(SkippingHost::current());
    let builder = tables::with_only_table().name("node1").host(host.clone());
    let node = builder.data_dir(dir.path().join("data")).start().await.expect("it starts");
    // Its receipt has 5 MB.
    pay_and_forget(&node, 5_000_000..5_000_001).await;
    node.backup(backups.clone()).await.expect("a backup");
    for cart in 1..=9 {
        node.send(Pay(cart)).await.expect("paid");
        host.skip(Duration::from_mins(2));
        // As with a schedule of six minutes, which is longer than a copy for a member lasts.
        if cart % 3 == 0 {
            let backup = node.backup(backups.clone()).await.expect("a backup");
            assert!(backup.new_bytes < PIECE_BYTES, "{backup:?}");
        }
    }
    assert_eq!(kept_payments(&node).await, 9);
    node.people().erase(&("buyer", 5_000_000_u32), "a letter").await.expect("erased");
    let shared = node.backup(backups.clone()).await.expect("a backup");

    host.skip(Duration::from_hours(4));
    pay_and_forget(&node, 10..11).await;
    let renewed = node.backup(backups.clone()).await.expect("a backup");
    assert!(renewed.new_bytes >= PIECE_BYTES, "{renewed:?}");
    node.shutdown().await;

    for (number, payments) in [(shared.number, 9), (renewed.number, 10)] {
        let into = dir.path().join(format!("restored-{number}"));
        tools::restore(&backups, Which::Number(number), &into, "node1").await.expect("restored");
        let node = tables::with_only_table().name("node1").data_dir(into).start().await;
        let node = node.expect("it starts");
        let buyers = async || node.ask(tables::GetReceipts {}).await.expect("answered");
        let is_folded = async || buyers().await.len() > payments;
        Wait::secs(30).until_async("the table has all payments", is_folded).await;
        let mut readable = Vec::new();
        for buyer in buyers().await {
            readable.push(node.people().decrypt(&buyer).await.expect("readable").is_some());
        }
        // The erased buyer has the highest cart.
        assert_eq!(readable, [vec![true; payments], vec![false]].concat());
        assert_eq!(findings(&node), [""; 0]);
        node.shutdown().await;
    }
}

#[test]
fn the_copy_of_a_former_leader_holds_forgetting_until_that_node_restarts() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let mut nodes = cluster.start_all(|_| with_scans()).await;
        let first = leader(&nodes);
        pay_and_forget(&nodes[first], 0..1).await;
        back_up(&nodes[first]).await;

        cluster.isolate(first);
        let leads = |number: usize| nodes[number].cluster().status().is_leader;
        let has_successor = || (0..3).any(|number| number != first && leads(number));
        cluster.wait_until("another node leads", has_successor).await;
        cluster.heal();
        cluster.wait_until("the first node follows", || !leads(first)).await;
        let second = leader(&nodes);
        nodes[second].send(Pay(1)).await.expect("paid");
        test.sleep(Duration::from_secs(20)).await;
        assert_eq!(kept_payments(&nodes[second]).await, 1);
        let shared = back_up(&nodes[first]).await;

        cluster.restart(&mut nodes, first, with_scans(), cluster.config(first)).await;
        pay_and_forget(&nodes[second], 2..3).await;
        let renewed = back_up(&nodes[first]).await;

        cluster.stop(&nodes).await;
        cluster.power_cycle(first).await;
        let host: Arc<dyn Host> = cluster.host(first).clone();
        for (number, payments) in [(shared.number, 2), (renewed.number, 3)] {
            let dir = format!("/restored-{number}");
            let restored = restore_on(&host, "/backups", Which::Number(number), &dir, "node1");
            restored.await.expect("restored");
            let node =
                with_scans().name("node1").host(host.clone()).data_dir(dir.as_str()).start().await;
            let node = node.expect("it starts");
            assert_eq!(sales(&node).await, (payments, vec![]));
            node.shutdown().await;
        }
    });
}
