//! A corrupted part of the history is never served, and is repaired from another node.

use std::path::{Path, PathBuf};

use catga_fuzz::by_tier;
use catga_journal::{Filter, Journal};
use catga_virtual_host::disk::{Call, Fault as DiskFault};
use catga_vocabulary::{Fault, FaultCode, Offset};

use super::nodes::{Nodes, on_nodes, on_nodes_scrubbed};
use crate::support::ms;

/// The segments of a node's history, oldest first; the last one still grows.
fn segments(nodes: &Nodes, node: usize) -> Vec<PathBuf> {
    let paths = nodes.hosts[node].disk().paths().into_iter();
    let history = paths.filter(|path| path.starts_with("/data/journal/history/"));
    history.filter(|path| path.extension().is_some_and(|end| end == "history")).collect()
}

fn flip(nodes: &Nodes, node: usize, path: &PathBuf, at: impl Fn(u64) -> u64) {
    let disk = nodes.hosts[node].disk();
    let len = disk.contents(path).expect("it is there").len() as u64;
    disk.flip_bit(path, at(len)).expect("it is so long");
}

/// Stops a follower that has several segments, calls `corrupt`, and starts it again.
async fn corrupt_follower(nodes: &Nodes, corrupt: impl Fn(usize)) -> usize {
    nodes.commit(150).await;
    let follower = (nodes.leader().expect("one leads") + 1) % 3;
    nodes.wait_until_caught_up(follower).await;
    // Time for a checkpoint.
    tokio::time::sleep(ms(50)).await;
    nodes.stop(follower, true).await;
    corrupt(follower);
    nodes.start(follower).await;
    nodes.wait_until_caught_up(follower).await;
    follower
}

async fn read_all(journal: &dyn Journal) -> Result<(), Fault> {
    let (mut after, upto) = (Offset::ZERO, journal.applied().get());
    while after < upto {
        after = journal.page(after, &Filter::All, 512).await?.upto;
    }
    for offset in 1..=upto.0 {
        journal.outcome(Offset(offset)).await?;
    }
    Ok(())
}

/// Reads the whole history until that succeeds; returns the number of failed attempts.
async fn read_until_repaired(nodes: &Nodes, node: usize) -> u32 {
    for failed_reads in 0..1_000 {
        let journal = nodes.at(node);
        match read_all(&*journal).await {
            Ok(()) => return failed_reads,
            Err(fault) => assert_eq!(fault.code(), FaultCode::HistoryDamaged, "{fault}"),
        }
        tokio::time::sleep(ms(2)).await;
    }
    panic!("the history is not repaired")
}

#[test]
fn flipped_bit_is_never_served_and_repaired() {
    on_nodes(async |nodes| {
        let corrupt = |node| {
            let segments = segments(nodes, node);
            assert!(segments.len() > 3, "{segments:?}");
            flip(nodes, node, &segments[1], |len| len / 3);
        };
        let follower = corrupt_follower(nodes, corrupt).await;
        assert!(read_until_repaired(nodes, follower).await > 0, "the read detects it");
        // It is repaired on disk too.
        nodes.check().await;
        nodes.stop(follower, true).await;
        nodes.start(follower).await;
    });
}

/// A disk with its own checksums returns an error for a bad sector.
#[test]
fn unreadable_sector_is_repaired_from_another_node() {
    const EIO: i32 = 5;
    let bad = |path: &Path| {
        let path = path.to_owned();
        DiskFault::of(Call::Read).on(move |read| read == path).os_error(EIO)
    };
    on_nodes(async |nodes| {
        // One bad sector is read at startup, the other later.
        let corrupt = |node: usize| {
            nodes.hosts[node].disk().fail(bad(&segments(nodes, node)[1]));
        };
        let follower = corrupt_follower(nodes, corrupt).await;
        let disk = nodes.hosts[follower].disk();
        disk.fail(bad(&segments(nodes, follower)[2]));
        assert!(read_until_repaired(nodes, follower).await > 0, "the read detects it");
        nodes.check().await;
    });
}

#[test]
fn corruption_at_any_position_is_repaired() {
    // The first and the last byte. Other tests of this module flip a bit in the middle.
    for part in by_tier(vec![0, 7], vec![0, 3, 7]) {
        on_nodes(async |nodes| {
            let corrupt = |node| {
                for segment in segments(nodes, node) {
                    flip(nodes, node, &segment, |len| (len - 1) * part / 7);
                }
            };
            let follower = corrupt_follower(nodes, corrupt).await;
            nodes.commit(40).await;
            read_until_repaired(nodes, follower).await;
            // The scrubber reads what no reader needs.
            tokio::time::sleep(ms(2_000)).await;
        });
    }
}

#[test]
fn partial_repair_file_is_removed_at_start() {
    on_nodes(async |nodes| {
        let left = PathBuf::from("/data/journal/history/0000000000000001.mending");
        let corrupt = |node: usize| {
            let files = catga_host::Host::files(&*nodes.hosts[node]);
            files.open(&left, catga_host::Open::Create).expect("it is made");
        };
        let follower = corrupt_follower(nodes, corrupt).await;
        assert!(!nodes.hosts[follower].disk().paths().contains(&left));
    });
}

#[test]
fn missing_and_truncated_files_are_repaired() {
    on_nodes(async |nodes| {
        let corrupt = |node: usize| {
            let host = &nodes.hosts[node];
            let files = catga_host::Host::files(&**host);
            let segments = segments(nodes, node);
            files.remove(&segments[0]).expect("it is there");
            let file = files.open(&segments[2], catga_host::Open::Write).expect("it is there");
            file.set_len(200).expect("it is longer");
            files.remove(segments.last().expect("the tail")).expect("it is there");
        };
        let follower = corrupt_follower(nodes, corrupt).await;
        read_until_repaired(nodes, follower).await;
    });
}

#[test]
fn repair_waits_for_a_node_with_the_segment() {
    on_nodes(async |nodes| {
        let corrupt = |node| {
            for segment in segments(nodes, node) {
                flip(nodes, node, &segment, |len| len / 2);
            }
        };
        nodes.commit(150).await;
        let leader = nodes.leader().expect("one leads");
        let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
        nodes.wait_until_caught_up(follower).await;
        tokio::time::sleep(ms(50)).await;
        for node in 0..3 {
            nodes.stop(node, true).await;
        }
        corrupt(follower);
        // Alone it cannot be repaired, and reads fail.
        nodes.start(follower).await;
        for _ in 0..20 {
            let read = read_all(&*nodes.at(follower)).await;
            let fault = read.err().map(|fault| fault.code());
            assert_eq!(fault, Some(FaultCode::HistoryDamaged));
            tokio::time::sleep(ms(100)).await;
        }
        nodes.start(other).await;
        nodes.start(leader).await;
        nodes.wait_for("a leader", || nodes.leader().is_some()).await;
        read_until_repaired(nodes, follower).await;
    });
}

/// The receiver reports a corrupted chunk to the sender, long before the scrubber would find it.
#[test]
fn leader_that_sends_corrupted_chunk_is_repaired() {
    on_nodes_scrubbed(ms(3_600_000), async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.commit(100).await;
        let leader = nodes.leader().expect("one leads");
        for segment in segments(nodes, leader) {
            flip(nodes, leader, &segment, |len| len / 2);
        }
        nodes.start(follower).await;
        nodes.wait_until_caught_up(follower).await;
        read_until_repaired(nodes, leader).await;
    });
}
