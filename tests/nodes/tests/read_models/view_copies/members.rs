//! Projections that a starting node fetches from a member.

use super::*;

const CHECKPOINT: &str = "/data/views/sales.view";

/// [`Sales`] with other folds under the same version.
#[derive(Default, Serialize, Deserialize)]
struct NewestFirst(Vec<Personal<String>>);

#[projection(name = "sales")]
impl NewestFirst {
    fn paid(&mut self, event: &Paid) {
        self.0.insert(0, event.buyer.clone());
    }
}

/// Stops the node `number`, and corrupts its checkpoint.
async fn corrupt(cluster: &TestCluster, nodes: &[Node], number: usize) {
    nodes[number].shutdown().await;
    cluster.power_cycle(number).await;
    cluster.host(number).disk().flip_bit(CHECKPOINT, 100).expect("a checkpoint");
}

#[test]
fn a_new_node_and_one_with_a_corrupt_view_fetch_it_while_a_member_is_down() {
    for is_raft in [true, false] {
        run(1, async |test| {
            let cluster = match is_raft {
                true => TestCluster::on_raft(&test, 1, 4),
                false => TestCluster::on_server(&test, 1, 4),
            };
            let nodes = cluster.start_all(|_| shop()).await;
            pay_and_forget(&nodes[0], 0..3).await;
            let new = cluster.start(3, shop()).await;
            assert_eq!(sales(&new).await, (3, vec![]));
            corrupt(&cluster, &nodes, 1).await;
            cluster.power_cut(0).await;
            assert_eq!(sales(&cluster.start(1, shop()).await).await, (3, vec![]));
        });
    }
}

#[test]
fn the_nodes_that_join_a_restored_one_get_its_views() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let old = cluster.start_all(|_| shop()).await;
        pay_and_forget(&old[0], 0..3).await;
        old[0].backup("/backups").await.expect("a backup");
        let host: Arc<dyn Host> = cluster.host(0).clone();
        restore_on(&host, "/backups", Which::Latest, "/new", "node1").await.expect("restored");
        for number in 0..3 {
            cluster.power_cycle(number).await;
        }
        for node in &cluster.start_all_with(|_| shop(), |config| config.data_dir("/new")).await {
            assert_eq!(sales(node).await, (3, vec![]), "{}", node.name());
        }
    });
}

#[test]
fn a_view_that_no_running_member_has_is_a_finding_until_a_later_start_gets_it() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let mut nodes = cluster.start_all(|it| if it == 2 { till(|_| {}) } else { shop() }).await;
        pay_and_forget(&nodes[0], 0..3).await;
        corrupt(&cluster, &nodes, 1).await;
        cluster.power_cycle(0).await;
        nodes[1] = cluster.start(1, shop()).await;
        assert_eq!(sales(&nodes[1]).await, (0, vec!["view-incomplete"]));
        nodes[1].send(Pay(3)).await.expect("paid");

        nodes[0] = cluster.start(0, shop()).await;
        pay_and_forget(&nodes[0], 4..5).await;
        for number in [2, 1] {
            cluster.restart(&mut nodes, number, shop(), cluster.config(number)).await;
            assert_eq!(sales(&nodes[number]).await, (5, vec![]), "it prefers the complete one");
        }
    });
}

#[test]
fn a_fetched_view_of_other_folds_refuses_the_start() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 2);
        let first = cluster.start(0, till(|n| _ = n.projection::<NewestFirst>())).await;
        pay_and_forget(&first, 0..3).await;
        let why = cluster.try_start(1, shop()).await.expect_err("it is refused");
        assert!(why.to_string().contains("its folds have changed"), "{why}");
    });
}

#[test]
fn the_backup_of_a_crashed_member_has_its_views_and_erasures() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let old = cluster.start_all(|_| shop()).await;
        pay_and_forget(&old[0], 0..3).await;
        old[0].people().erase(&("buyer", 1_u32), "a letter").await.expect("erased");
        old[0].send(Pay(3)).await.expect("paid");
        // The other two members may have been the quorum.
        test.advance(ms(50)).await;
        for number in 0..3 {
            cluster.kill(number).await;
        }

        let host: Arc<dyn Host> = cluster.host(0).clone();
        let made = catga::tools::back_up_stopped_on(&host, "/data", "/backups").await;
        let attached = made.expect("a backup").backup.attached;
        assert!(attached.iter().any(|name| name == "sales.view"), "{attached:?}");
        let restored = restore_on(&host, "/backups", Which::Latest, "/restored", "node1").await;
        assert_eq!(restored.expect("restored").erased_people.len(), 1);
        let node = shop().name("node1").host(host).data_dir("/restored").start().await;
        assert_eq!(sales(&node.expect("it starts")).await, (4, vec![]));
    });
}
