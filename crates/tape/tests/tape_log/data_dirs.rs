//! Journals with checkpoints.

use std::path::Path;

use catga_journal::segment::{FileKind, write_whole};
use catga_journal::{Log, Survives};
use catga_tape::Options;
use catga_tape::simulated::Server;
use catga_virtual_host::disk::Lost;
use catga_virtual_host::run;
use catga_vocabulary::Offset;

use crate::cluster::{ms, name};
use crate::nodes::{Nodes, on_disk};

/// Options with a checkpoint after every few entries.
pub(crate) fn eager(node: usize) -> Options {
    let mut options = on_disk(node);
    (options.pace.bytes, options.pace.interval) = (2000, ms(5));
    options.retained_bytes = 4000;
    options
}

#[test]
fn nodes_restart_from_their_checkpoints_after_power_cuts() {
    run(1, async |_| {
        let mut nodes = Nodes::new(2);
        for node in 0..2 {
            nodes.try_start(node, eager(node)).await.unwrap();
        }
        for round in 0..12 {
            nodes.commit(10 + round).await;
            nodes.power_cut(round % 2).await;
            nodes.try_start(round % 2, eager(round % 2)).await.unwrap();
        }
        assert!(nodes.journal(1).checkpoint().started_at > Offset(100));
        nodes.assert_events(186).await;
    });
}

#[test]
fn restart_reads_only_the_end_of_the_tape_unless_its_bookmarks_are_lost() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.try_start(0, eager(0)).await.unwrap();
        nodes.commit(50).await;
        nodes.stop(0).await;
        let genesis = nodes.server.edit(|records| std::mem::take(&mut records[0]));
        nodes.start(0).await;
        nodes.commit(1).await;
        nodes.stop(0).await;

        let files = nodes.machine(0).files();
        for bookmark in files.list(Path::new("/data/bookmarks")).unwrap() {
            files.remove(&Path::new("/data/bookmarks").join(bookmark)).unwrap();
        }
        assert!(nodes.refusal(0, on_disk(0)).await.contains("genesis record"));
        nodes.server.edit(|records| records[0] = genesis);
        nodes.start(0).await;
        nodes.commit(1).await;
        nodes.assert_events(52).await;
    });
}

#[test]
fn node_does_not_start_on_a_tape_that_lacks_its_state() {
    for is_replaced in [false, true] {
        run(1, async |_| {
            let mut nodes = Nodes::new(2);
            nodes.start(0).await;
            nodes.commit(5).await;
            nodes.stop(0).await;
            nodes.server.lose_tail(2);
            if is_replaced {
                nodes.start(1).await;
                nodes.commit(4).await;
            }
            let refusal = nodes.refusal(0, on_disk(0)).await;
            assert!(refusal.contains("has lost records that this node has read"), "{refusal}");
            let files = nodes.machine(0).files();
            let unlisted = catga_tape::DataDir::unlisted_loss(&*files, "/data".as_ref());
            assert!(unlisted.unwrap().is_some(), "the export must not say that nothing is lost");
        });
    }
}

#[test]
fn purge_is_reported_and_survives_a_power_cut_of_the_only_node() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.start(0).await;
        nodes.commit(5).await;
        nodes.server.cut(u64::MAX);
        nodes.commit(2).await;
        nodes.machine(0).sleep(ms(3000)).await;
        let degraded = nodes.journal(0).degraded().unwrap();
        assert!(degraded.contains("were removed") && degraded.contains("backup"), "{degraded}");
        nodes.power_cut(0).await;
        nodes.start(0).await;
        nodes.assert_events(7).await;
    });
}

#[test]
fn node_below_a_cut_fetches_the_pieces_of_a_checkpoint() {
    run(1, async |_| {
        let mut nodes = Nodes::new(3);
        nodes.server.set_message_bytes_max(1024);
        nodes.server.set_properties(|it| it.guarantees.survives = Survives::Failover);
        for node in 0..2 {
            nodes.start(node).await;
        }
        nodes.commit(5).await;
        nodes.stop(1).await;
        nodes.commit(30).await;
        nodes.opened[0].as_ref().unwrap().replica.log().read_index().await.unwrap();
        nodes.server.cut(u64::MAX);
        nodes.start(1).await;
        assert_eq!(nodes.journal(1).checkpoint().taken_over, 1);
        nodes.commit(5).await;
        nodes.power_cut(1).await;
        nodes.start(1).await;
        assert_eq!(nodes.journal(1).checkpoint().taken_over, 0);
        nodes.assert_events(40).await;

        let mut in_memory = Options::new("shop", name(2));
        in_memory.start_wait = ms(2000);
        assert!(nodes.refusal(2, in_memory).await.contains("give this node one too"));
    });
}

#[test]
fn node_without_a_directory_reads_the_tape_or_fetches_a_snapshot() {
    run(1, async |_| {
        let mut nodes = Nodes::new(3);
        let in_memory = |node| Options::new("shop", name(node));
        nodes.try_start(0, in_memory(0)).await.unwrap();
        nodes.commit(20).await;
        nodes.try_start(1, in_memory(1)).await.unwrap();
        nodes.server.cut(u64::MAX);
        nodes.try_start(2, in_memory(2)).await.unwrap();
        nodes.commit(1).await;
        nodes.assert_events(21).await;
    });
}

#[test]
fn directory_of_another_owner_is_refused_by_name() {
    run(1, async |host| {
        let mut nodes = Nodes::new(2);
        nodes.start(0).await;
        nodes.commit(1).await;
        assert!(nodes.refusal(0, on_disk(1)).await.contains("/data is in use by another process"));
        nodes.stop(0).await;
        assert!(nodes.refusal(0, on_disk(1)).await.contains("belongs to node `node1`"));
        let bank = Options::new("bank", name(0)).with_data_dir("/data");
        assert!(nodes.refusal(0, bank).await.contains("set Catga__App=shop"));

        nodes.server = Server::new(host.clone(), 2);
        let refusal = nodes.refusal(0, on_disk(0)).await;
        assert!(refusal.contains("has no journal, but the data directory"), "{refusal}");
        // Production's case comes first.
        let keep = refusal.find("keep /data").expect("the remedy for a lost database");
        let delete = refusal.find("delete /data").expect("the remedy for a recreated one");
        assert!(keep < delete, "{refusal}");
        nodes.start(1).await;
        let refusal = nodes.refusal(0, on_disk(0)).await;
        assert!(refusal.contains("belongs to the incarnation"), "{refusal}");
        assert!(refusal.contains("keep /data") && refusal.contains("move /data away"), "{refusal}");

        let (files, identity) = (nodes.machine(0).files(), Path::new("/data/identity"));
        write_whole(&*files, identity, FileKind::Identity, 1, b"").await.unwrap();
        assert!(nodes.refusal(0, on_disk(0)).await.contains("a node with a Raft log"));
        files.remove(identity).unwrap();
        assert!(nodes.refusal(0, on_disk(0)).await.contains("has no file `identity`"));
    });
}

#[test]
fn node_does_not_start_if_the_store_has_lost_entries_behind_its_checkpoint() {
    for (is_power_cut, is_replaced) in [(false, false), (true, false), (true, true)] {
        run(1, async |_| {
            let mut nodes = Nodes::new(2);
            nodes.start(0).await;
            nodes.commit(5).await;
            if is_power_cut {
                // Without a view that may contain the entries, the node could forget them.
                let dir = nodes.opened[0].as_ref().unwrap().dir.clone().unwrap();
                let view = dir.views().join("orders.view");
                write_whole(&*dir.files(), &view, FileKind::View, 6, b"5 orders").await.unwrap();
                nodes.machines[0].disk().crash_losing(Lost::All);
            }
            nodes.machines[0].crash().await;
            nodes.opened[0] = None;
            nodes.server.lose_tail(2);
            if is_replaced {
                nodes.start(1).await;
                nodes.commit(4).await;
            }
            let refusal = nodes.refusal(0, on_disk(0)).await;
            assert!(refusal.contains("has lost records that this node has read"), "{refusal}");
        });
    }
}
