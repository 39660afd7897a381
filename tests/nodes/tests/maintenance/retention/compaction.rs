use catga::DataDir;
use catga::status::NodeState;
use catga::tools::{EventReaders, Rebuild, check_without_ended};
use catga_host::Host;
use catga_journal::segment::decompressed;
use catga_tests::TestCluster;
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::*;
use catga_tests::shop::shop;

/// The names of the files of the history, with the number of deposits in them.
fn history(cluster: &TestCluster, number: usize) -> (Vec<std::path::PathBuf>, usize) {
    let (disk, name) = (cluster.host(number).disk(), b"purse.filled");
    let mut paths = disk.paths();
    paths.retain(|path| path.starts_with("/data/journal/history"));
    let contents =
        paths.iter().map(|path| decompressed(&disk.contents(path).expect("it is there")));
    let deposits = contents.map(|bytes| bytes.windows(name.len()).filter(|it| it == name).count());
    // The event's entry in the catalog has the name in its key and in its value.
    let deposits = deposits.sum::<usize>() - 2;
    (paths, deposits)
}

#[test]
fn an_idle_cluster_compacts_alike_and_a_corrupt_segment_holds_no_node_up() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let data = || DataDir::new("/data").history_segment_bytes(4096).archive("/cold");
        let configure = |config| with_rare_heartbeats(config).data_dir(data());
        let start = || cluster.start_all_with(|_| with_ledger(shop()), configure);
        let nodes = start().await;
        for purse in 0..10 {
            change(&nodes[0], purse, &[Create, Fill(30), End]).await.expect("ended");
        }
        change(&nodes[0], 10, &[Create, Fill(100)]).await.expect("filled");
        // A shutdown writes a checkpoint.
        cluster.stop(&nodes).await;
        drop(nodes);
        let nodes = start().await;
        assert_eq!(history(&cluster, 0).1, 400);
        let follows = |node: &Node| node.cluster().status().state != NodeState::Leader;
        let follower = nodes.iter().position(follows).expect("a follower");
        // Shortly before the first compaction.
        host.sleep(58 * SECOND).await;
        let segment = history(&cluster, follower).0.remove(1);
        cluster.host(follower).disk().flip_bit(segment, 200).expect("there");
        host.sleep(90 * SECOND).await;
        for intact in (0..3).filter(|number| *number != follower) {
            assert_eq!(history(&cluster, intact).1, 100, "node {intact}");
        }
        // The repair has delayed that node, whose checkpoints need further effects.
        change(&nodes[0], 11, &[Create]).await.expect("created");
        host.sleep(22 * SECOND).await;
        for (number, node) in nodes.iter().enumerate() {
            assert_eq!(history(&cluster, number), (history(&cluster, 0).0, 100), "node {number}");
            assert_eq!(
                (versions(node, 3).await, node.ask(GetDeposits {}).await),
                (vec![32], Ok(400))
            );
            assert_eq!(change(node, 10, &[Load]).await, Ok((100, 101)));
            assert!(cluster.host(number).disk().paths().iter().any(|it| it.starts_with("/cold")));
        }
    });
}

#[test]
fn the_check_of_rebuilds_proves_nothing_by_a_compacted_history() {
    run(1, async |host| {
        let builder = with_ledger(shop()).host(host.clone()).limits(compacting_often());
        let node = builder.data_dir(small_segments()).start().await.expect("it starts");
        let check = async || {
            node.backup("/backups").await.expect("it is made");
            let dir = tempfile::tempdir().expect("a directory");
            for path in host.disk().paths() {
                if let (Ok(name), Ok(bytes)) =
                    (path.strip_prefix("/backups"), host.disk().contents(&path))
                {
                    let copy = dir.path().join(name);
                    std::fs::create_dir_all(copy.parent().expect("a directory")).expect("created");
                    std::fs::write(copy, bytes).expect("written");
                }
            }
            let readers = EventReaders::new().projection::<Deposits>();
            check_without_ended(dir.path(), None, &readers).expect("readable").remove(0).rebuild
        };
        change(&node, 0, &[Create, Fill(100), End]).await.expect("ended");
        change(&node, 1, &[Create, Fill(100), Fill(100)]).await.expect("filled");
        assert_eq!(check().await, Rebuild::Differs);
        host.sleep(5 * MINUTE).await;
        change(&node, 2, &[Create]).await.expect("created");
        assert!(has_compacted_segment(&host));
        let rebuild = check().await;
        assert!(
            matches!(&rebuild, Rebuild::Unknown(why) if why.contains("`purse`")),
            "{rebuild:?}"
        );
    });
}
