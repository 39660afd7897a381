//! A leader that cuts the tape beyond the state of a new node, which it does not know as a member.

use std::path::Path;

use catga_host::{Host, Open};
use catga_journal::WholeBackup;
use catga_tape::{Options, TapeNode};
use catga_virtual_host::run;
use catga_vocabulary::{Fault, Offset};
use tokio::sync::oneshot;

use crate::cluster::{ms, name, spawn, wait_until};
use crate::data_dirs::eager;
use crate::nodes::Nodes;

/// The node that starts with an empty directory.
const NEW: usize = 2;

type Start = oneshot::Receiver<Result<TapeNode, Fault>>;

fn cutting(node: usize) -> Options {
    let mut options = eager(node);
    options.cuts_tape = true;
    options
}

fn keeping_checkpoint(node: usize) -> Options {
    let mut options = eager(node);
    options.keeps_checkpoint_in_store = true;
    options
}

/// Two running nodes with 50 events, on a tape that lacks its beginning.
async fn on_cut_tape(options: fn(usize) -> Options) -> Nodes {
    let mut nodes = Nodes::new(3);
    for node in 0..NEW {
        nodes.try_start(node, options(node)).await.expect("the node starts");
    }
    commit_and_cut(&mut nodes).await;
    nodes
}

/// Commits 50 events, and lets the leader cut the tape beyond its former end.
async fn commit_and_cut(nodes: &mut Nodes) {
    let former_end = nodes.server.ends().last;
    nodes.commit(50).await;
    nodes.host.sleep(ms(5000)).await;
    if let Some(keeper) = &nodes.opened[0].as_ref().expect("the leader runs").checkpoint_keeper {
        keeper.maintain().await.expect("the store answers");
        let backup = nodes.journal(0).backup(keeper.backups(), Offset(0)).await;
        let backup = backup.expect("a checkpoint in the store");
        keeper.accept(&backup).await.expect("the tape continues the checkpoint");
        keeper.maintain().await.expect("the store answers");
    }
    assert!(nodes.server.ends().first > former_end + 1, "{:?}", nodes.server.ends());
}

/// Begins the start of the new node, and returns when its directory has a state.
async fn start_until_filled(nodes: &Nodes, options: Options) -> Start {
    let host = nodes.machine(NEW);
    let (store, courier) = nodes.server.connect(&host, name(NEW));
    let start = spawn(&nodes.machines[NEW], catga_tape::open(host, store, courier, options));
    let has_state = || {
        let paths = nodes.machines[NEW].disk().paths();
        paths.iter().any(|path| path.extension().is_some_and(|end| end == "checkpoint"))
    };
    wait_until(&*nodes.host, "the new node has a state", has_state).await;
    start
}

/// Makes the leader forget the new node, which must be isolated, and cut the tape beyond its state.
async fn cut_beyond_new_node(nodes: &mut Nodes) {
    nodes.host.sleep(ms(3000)).await;
    let leader = nodes.opened[0].as_ref().expect("the leader runs");
    leader.peers.forget(&name(NEW)).await.expect("the new node is unreachable");
    commit_and_cut(nodes).await;
}

async fn assert_starts_after_healing(nodes: &mut Nodes, start: Start) {
    nodes.server.heal();
    nodes.opened[NEW] = Some(start.await.expect("the machine runs").expect("the node starts"));
    nodes.assert_events(100).await;
}

#[test]
fn new_node_that_has_caught_up_without_reaching_the_leader_fetches_a_state_again() {
    // During the first exchange of the status with the peers, and after it has timed out.
    for reads_for in [ms(50), ms(500)] {
        run(1, async |_| {
            let mut nodes = on_cut_tape(cutting).await;
            let start = start_until_filled(&nodes, cutting(NEW)).await;
            nodes.server.isolate_from_peers(&name(NEW));
            nodes.host.sleep(reads_for).await;
            nodes.server.isolate_from_store(&name(NEW));
            cut_beyond_new_node(&mut nodes).await;
            assert_starts_after_healing(&mut nodes, start).await;
            assert_eq!(nodes.journal(NEW).checkpoint().taken_over, 2);
        });
    }
}

#[test]
fn new_node_that_has_loaded_the_checkpoint_of_the_store_fetches_a_state_again() {
    run(1, async |_| {
        let mut nodes = on_cut_tape(keeping_checkpoint).await;
        nodes.server.isolate_from_peers(&name(NEW));
        let start = start_until_filled(&nodes, keeping_checkpoint(NEW)).await;
        nodes.server.isolate_from_store(&name(NEW));
        let files = nodes.machine(NEW).files();
        let views = Path::new("/data").join(WholeBackup::VIEWS_DIR);
        files.create_dir(&views).await.unwrap();
        files.open(&views.join("sums.view"), Open::Create).unwrap();

        commit_and_cut(&mut nodes).await;
        assert_starts_after_healing(&mut nodes, start).await;
        assert_eq!(files.list(&views).unwrap(), [""; 0], "the views of the first state stay");
    });
}

#[test]
fn new_node_stops_at_a_cut_once_its_start_has_ended() {
    run(1, async |_| {
        let mut nodes = on_cut_tape(cutting).await;
        nodes.try_start(NEW, cutting(NEW)).await.unwrap();
        nodes.server.isolate(&name(NEW));
        cut_beyond_new_node(&mut nodes).await;
        nodes.server.heal();
        nodes.host.sleep(ms(3000)).await;
        let fault = nodes.journal(NEW).failure().expect("the node stops");
        assert!(fault.message().contains("cannot check"), "{fault}");
    });
}

#[test]
fn new_node_that_reaches_only_the_store_starts_as_the_leader() {
    run(1, async |_| {
        let mut nodes = on_cut_tape(keeping_checkpoint).await;
        nodes.server.isolate_from_peers(&name(NEW));
        nodes.try_start(NEW, keeping_checkpoint(NEW)).await.unwrap();
    });
}
