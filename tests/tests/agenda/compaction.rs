use catga::{DataDir, NodeState};
use catga_host::Host;
use catga_tests::machines::Machines;

use crate::fixture::*;
use crate::ledger::Op::*;
use crate::ledger::*;

/// The names of the files of the history, with the number of deposits in them.
fn history(machines: &Machines, number: usize) -> (Vec<std::path::PathBuf>, usize) {
    let (disk, name) = (machines.host(number).disk(), b"purse.filled");
    let mut paths = disk.paths();
    paths.retain(|path| path.starts_with("/data/journal/history"));
    let contents = paths.iter().map(|path| disk.contents(path).expect("it is there"));
    let deposits = contents.map(|bytes| bytes.windows(name.len()).filter(|it| it == name).count());
    let deposits = deposits.sum();
    (paths, deposits)
}

#[test]
fn an_idle_cluster_compacts_alike_and_a_corrupt_segment_holds_no_node_up() {
    run(1, async |host| {
        let machines = Machines::new(&host, 1, 3);
        let start = async |number| {
            let data = DataDir::new("/data").history_segment_bytes(4096).archive("/cold");
            let cluster = machines.cluster(number, 3).data_dir(data);
            let builder = with_ledger(machines.builder(number)).cluster(cluster);
            Box::pin(builder.start()).await.expect("it starts")
        };
        let nodes = join_all((0..3).map(start)).await;
        for purse in 0..10 {
            change(&nodes[0], purse, &[Create, Fill(30), End]).await.expect("ended");
        }
        change(&nodes[0], 10, &[Create, Fill(100)]).await.expect("filled");
        // A shutdown writes a checkpoint.
        join_all(nodes.iter().map(Node::shutdown)).await;
        drop(nodes);
        let nodes = join_all((0..3).map(start)).await;
        assert_eq!(history(&machines, 0).1, 400);
        let follows = |node: &Node| node.cluster().status().state != NodeState::Leader;
        let follower = nodes.iter().position(follows).expect("a follower");
        // Shortly before the first compaction.
        host.sleep(58 * SECOND).await;
        let segment = history(&machines, follower).0.remove(1);
        machines.host(follower).disk().flip_bit(segment, 2000).expect("there");
        host.sleep(90 * SECOND).await;
        for intact in (0..3).filter(|number| *number != follower) {
            assert_eq!(history(&machines, intact).1, 100, "node {intact}");
        }
        // The repair has delayed that node, whose checkpoints need further effects.
        change(&nodes[0], 11, &[Create]).await.expect("created");
        host.sleep(22 * SECOND).await;
        for (number, node) in nodes.iter().enumerate() {
            assert_eq!(history(&machines, number), (history(&machines, 0).0, 100), "node {number}");
            assert_eq!(
                (versions(node, 3).await, node.ask(GetDeposits {}).await),
                (vec![32], Ok(400))
            );
            assert_eq!(change(node, 10, &[Load]).await, Ok((100, 101)));
            assert!(machines.host(number).disk().paths().iter().any(|it| it.starts_with("/cold")));
        }
    });
}
