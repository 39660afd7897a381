//! Removed members learn of their removal and take no further part.

use super::*;

#[test]
fn node_removed_while_down_does_not_start() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[0], "alice").await;
        cluster.power_cut(1).await;
        nodes[0].cluster().remove("node2").await.expect("it is taken out");
        assert_eq!(voters(&nodes[0]), ["node1", "node3"]);
        cluster.host(1).power_on();
        // It may start before it learns of its removal, but then stops.
        let began = tokio::time::Instant::now();
        let why = match cluster.try_start(1, shop()).await {
            Ok(node) => node.failed().await.to_string(),
            Err(error) => error.to_string(),
        };
        assert!(why.contains("node2 was removed") && why.contains("empty directory"), "{why}");
        assert!(began.elapsed() < ms(20_000), "it ends when it hears so: {:?}", began.elapsed());
        assert_eq!(voters(&nodes[0]), ["node1", "node3"]);
        assert_eq!(count(&nodes[2], "alice").await, 1);
    });
}

/// It knows only the leader of the time of its removal.
#[test]
fn removed_node_learns_of_it_from_a_later_leader() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        nodes[0].cluster().lead("node1").await.expect("it leads");
        order(&nodes[2], "alice").await;
        nodes[0].cluster().remove("node3").await.expect("it is taken out");
        nodes[0].cluster().lead("node2").await.expect("it leads");
        order(&nodes[0], "alice").await;
        let told = tokio::time::timeout(ms(30_000), nodes[2].failed()).await;
        let why = told.expect("it hears of it").to_string();
        assert!(why.contains("node3 was removed"), "{why}");
    });
}

#[test]
fn node_that_removes_itself_learns_of_it_without_the_answer() {
    for delay in [15, 35, 55] {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            let nodes = cluster.start_all(|_| shop()).await;
            nodes[0].cluster().lead("node1").await.expect("it leads");
            order(&nodes[2], "alice").await;
            cluster.network().set_latency(ms(10)..=ms(10));
            let lose_answer = async {
                tokio::time::sleep(ms(delay)).await;
                cluster.network().reset("node1", "node3");
            };
            let view = nodes[2].cluster();
            let (removed, ()) = tokio::join!(view.remove("node3"), lose_answer);
            removed.expect("it is taken out");
            assert_eq!(voters(&nodes[0]), ["node1", "node2"]);
        });
    }
}

/// Counts connections to the former port of machine `number`.
async fn dials(cluster: &TestCluster, number: usize) -> Arc<AtomicUsize> {
    let host = cluster.host(number);
    let listener = host.listen(([0, 0, 0, 0], 5001).into()).await.expect("the port is free");
    let dials = Arc::<AtomicUsize>::default();
    let counted = dials.clone();
    let count = async move {
        while listener.accept().await.is_ok() {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    };
    drop(host.spawn("count", Box::pin(count)));
    dials
}

/// Starts three nodes and replaces the first one by a fourth.
async fn first_replaced(cluster: &TestCluster) -> Vec<Node> {
    let mut nodes = Vec::from(cluster.start_all(|_| shop()).await);
    order(&nodes[0], "alice").await;
    nodes.push(cluster.start(3, shop()).await);
    nodes[1].cluster().promote("node4").await.expect("it gets a vote");
    nodes[1].cluster().remove("node1").await.expect("it is taken out");
    cluster.power_cycle(0).await;
    nodes
}

#[test]
fn removed_initial_member_is_not_contacted_after_a_restart() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let mut nodes = first_replaced(&cluster).await;
        let left = ["node2", "node3", "node4"];
        cluster.wait_until("all know it", || nodes[1..].iter().all(|it| voters(it) == left)).await;
        let dials = dials(&cluster, 0).await;
        // An initial member, and a member that has joined.
        for number in [1, 3] {
            cluster.power_cycle(number).await;
            nodes[number] = cluster.start(number, shop()).await;
            tokio::time::sleep(ms(20_000)).await;
            order(&nodes[number], "alice").await;
            assert_eq!(dials.load(Ordering::Relaxed), 0, "by node{}", number + 1);
        }
    });
}

/// All members that the last node knows have been removed.
#[test]
fn removed_node_learns_of_it_from_configured_members() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 6);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[0], "alice").await;
        cluster.power_cut(2).await;
        let mut joined = Vec::new();
        for number in 3..6 {
            let node = cluster.start(number, shop()).await;
            node.cluster().promote(name(number)).await.expect("it gets a vote");
            joined.push(node);
        }
        for number in 0..3 {
            joined[0].cluster().remove(name(number)).await.expect("it is taken out");
        }
        for number in 0..2 {
            cluster.power_cut(number).await;
        }
        cluster.host(2).power_on();
        let now = cluster.config_at(2, (3..6).map(endpoint)).address(endpoint(2));
        let why = match cluster.start_with(2, shop(), now).await {
            Ok(node) => {
                let told = tokio::time::timeout(ms(30_000), node.failed()).await;
                told.expect("it hears of it").to_string()
            }
            Err(error) => error.to_string(),
        };
        assert!(why.contains("node3 was removed"), "{why}");
    });
}

#[test]
fn commands_of_a_removed_member_are_rejected() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let mut nodes = Vec::from(cluster.start_all(|_| shop()).await);
        nodes.push(cluster.start(3, shop()).await);
        order(&nodes[3], "alice").await;
        nodes[0].cluster().remove("node4").await.expect("it is taken out");
        // It may not know of its removal yet.
        let placed = nodes[3].send(CreateOrder::for_customer("alice")).await;
        assert!(placed.is_err(), "{placed:?}");
        assert_eq!(count(&nodes[0], "alice").await, 1);
    });
}
