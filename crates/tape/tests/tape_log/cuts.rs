//! A leader that cuts the tape.

use catga_host::Host;
use catga_tape::Options;
use catga_virtual_host::run;
use catga_vocabulary::ReadLevel;

use crate::cluster::{ms, name};
use crate::data_dirs::eager;
use crate::nodes::Nodes;

fn cutting(node: usize) -> Options {
    let mut options = eager(node);
    options.cuts_tape = true;
    options
}

/// Commits 50 events, and returns the first place of the tape after the next checks.
async fn first_after_load(nodes: &mut Nodes) -> u64 {
    nodes.commit(50).await;
    nodes.host.sleep(ms(5000)).await;
    nodes.server.ends().first
}

#[test]
fn tape_stays_short_and_all_nodes_restart_after_power_cuts() {
    run(1, async |_| {
        let mut nodes = Nodes::new(3);
        for node in 0..2 {
            nodes.try_start(node, cutting(node)).await.unwrap();
        }
        for _ in 0..4 {
            let first = first_after_load(&mut nodes).await;
            assert!(nodes.server.ends().last - first < 30, "{:?}", nodes.server.ends());
            for node in 0..2 {
                nodes.power_cut(node).await;
            }
            for node in 0..2 {
                nodes.try_start(node, cutting(node)).await.unwrap();
                assert_eq!(nodes.journal(node).checkpoint().taken_over, 0);
            }
        }
        nodes.try_start(2, cutting(2)).await.unwrap();
        assert_eq!(nodes.journal(2).checkpoint().taken_over, 1);
        first_after_load(&mut nodes).await;
        nodes.assert_events(250).await;
        assert!((0..3).all(|node| nodes.journal(node).degraded().is_none()));
    });
}

/// Writes `count` barriers, and waits for the next checks.
async fn read(nodes: &Nodes, count: u64) {
    let before = nodes.server.ends().last;
    for _ in 0..count {
        nodes.journal(1).head(ReadLevel::Linearizable).await.expect("a read index");
    }
    nodes.host.sleep(ms(7000)).await;
    assert_eq!(nodes.server.ends().last - before, count, "only reads write barriers");
}

#[test]
fn tape_of_nodes_that_only_read_stays_short() {
    run(1, async |_| {
        let mut nodes = Nodes::new(3);
        for node in 0..2 {
            nodes.try_start(node, cutting(node)).await.unwrap();
        }
        nodes.commit(5).await;
        for _ in 0..3 {
            nodes.assert_events(5).await;
            read(&nodes, 300).await;
            // A window has 25 barriers.
            let ends = nodes.server.ends();
            assert!(ends.last - ends.first < 3 * 30, "{ends:?}");
            for node in 0..2 {
                nodes.power_cut(node).await;
            }
            // No node has saved a bookmark within its window.
            nodes.server.lose_tail(20);
            for node in 0..2 {
                nodes.try_start(node, cutting(node)).await.unwrap();
                assert_eq!(nodes.journal(node).checkpoint().taken_over, 0);
            }
        }
        nodes.try_start(2, cutting(2)).await.unwrap();
        nodes.commit(5).await;
        nodes.assert_events(10).await;
    });
}

#[test]
fn tape_is_cut_only_while_two_nodes_run_and_all_members_allow_it() {
    run(1, async |_| {
        let mut nodes = Nodes::new(3);
        nodes.try_start(0, cutting(0)).await.unwrap();
        assert_eq!(first_after_load(&mut nodes).await, 1, "only one disk has the state");

        let mut in_memory = cutting(2);
        in_memory.data_dir = None;
        nodes.try_start(2, in_memory).await.unwrap();
        nodes.try_start(1, cutting(1)).await.unwrap();
        assert_eq!(first_after_load(&mut nodes).await, 1, "a member has no data directory");
        nodes.stop(2).await;
        assert!(first_after_load(&mut nodes).await > 100);

        nodes.try_start(2, eager(2)).await.unwrap();
        let first = nodes.server.ends().first;
        assert_eq!(first_after_load(&mut nodes).await, first, "a member lacks the option");
        nodes.power_cut(2).await;
        assert_eq!(first_after_load(&mut nodes).await, first, "it is still a member");
        nodes.power_cut(1).await;
        nodes.host.sleep(ms(3000)).await;
        nodes.opened[0].as_ref().unwrap().peers.forget(&name(2)).await.unwrap();
        assert_eq!(first_after_load(&mut nodes).await, first, "the second disk may be lost");
        nodes.try_start(1, cutting(1)).await.unwrap();
        assert!(first_after_load(&mut nodes).await > 300);
        nodes.assert_events(350).await;
    });
}
