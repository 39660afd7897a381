//! A backup is restored to a server backend.

use std::path::Path;
use std::sync::Arc;

use catga::tools::{Which, restore_to_on};
use catga_host::Host;
use catga_journal::RestorePoint;
use catga_tests::TestCluster;
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::{change, versions, with_ledger};

async fn restore(cluster: &TestCluster, backups: &str, into: &str) {
    let (host, servers) = (cluster.host(0).clone() as _, cluster.connect(0, "operator"));
    restore_to_on(&host, servers, backups, Which::Latest, into, "node1").await.expect("restored");
}

#[test]
fn forgetting_does_not_wait_for_the_nodes_of_the_backup() {
    run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 3);
        let nodes = cluster.start_all(|_| with_ledger(Catga::builder())).await;
        change(&nodes[0], 1, &[Create, Fill(1), End]).await.expect("ended");
        nodes[0].backup("/backups").await.expect("a backup");
        cluster.stop(&nodes).await;
        restore(&cluster, "/backups", "/restored").await;

        let builder = cluster.assign(0, with_ledger(Catga::builder()));
        let builder = builder.servers(cluster.connect(0, "node1")).data_dir("/restored");
        let node = builder.start().await.expect("it starts");
        node.resume_restored().await.expect("resumed");
        host.advance(3 * MINUTE).await;
        assert_eq!(versions(&node, 1).await, [3]);
        assert_eq!(node.cluster().status().members.len(), 1);
    });
}

#[test]
fn the_backup_of_a_restored_node_that_never_started_keeps_the_origin_of_its_events() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let node = cluster.start(0, with_ledger(Catga::builder())).await;
        change(&node, 1, &[Create]).await.expect("created");
        let end = node.backup("/backups").await.expect("a backup").position;
        node.shutdown().await;
        restore(&cluster, "/backups", "/idle").await;

        let host: Arc<dyn Host> = cluster.host(0).clone();
        let owner = catga_tape::DataDir::owner(&*host.files(), Path::new("/idle"));
        let (application, name) = owner.expect("readable").expect("an owner");
        let options = catga_tape::Options::new(application, name).with_data_dir("/idle");
        let into = catga::admin::Backups::new("/second");
        catga_tape::back_up_stopped(&host, &options, into).await.expect("a backup");
        restore(&cluster, "/second", "/restored").await;
        let point = RestorePoint::read(&*host.files(), Path::new("/restored")).expect("readable");
        assert_eq!(point.map(|it| (it.from, it.upto)), Some((end.incarnation, end.offset.0)));
    });
}
