//! Derived state proves which journal and which folds it came from, or the start is refused, or the node says
//! that it is incomplete.

mod forgotten_events;
mod interrupted_writes;
mod lagging_table;
mod new_versions;
mod other_behaviour;
mod other_code;
mod other_journal;
mod unsaved_fields;
mod without_forgotten;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use catga::read_models::Projection;
use catga_host::Host;
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::*;

fn findings(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|finding| finding.code).collect()
}

/// Shuts the node down, and returns its files whose paths contain `part`.
async fn files_after_stop(app: &mut TestApp, part: &str) -> Vec<(PathBuf, Vec<u8>)> {
    app.pass(SECOND).await;
    app.node().shutdown().await;
    app.power_cut().await;
    let disk = app.host.disk();
    let paths = disk.paths().into_iter().filter(|path| path.to_string_lossy().contains(part));
    paths.filter_map(|path| Some((path.clone(), disk.contents(&path).ok()?))).collect()
}

async fn restart_with(app: &mut TestApp, files: &[(PathBuf, Vec<u8>)]) {
    for (path, content) in files {
        replace(app, path, content).await;
    }
    app.restart().await;
}

/// Why a node with the projection `P` does not start.
async fn refusal<P: Projection>(host: &Arc<catga_testkit::VirtualHost>) -> String {
    let builder = Catga::builder().host(host.clone()).data_dir("/data").service(|n| {
        n.projection::<P>();
        Ledger::default()
    });
    let refusal = builder.start().await.expect_err("it is refused").to_string();
    host.power_cut().await;
    refusal
}

/// Starts a node with the projection `P`, makes `ops`, and returns what `read` finds and the findings at the start.
async fn release<P: Projection>(
    host: &Arc<catga_testkit::VirtualHost>,
    ops: &[Op],
    read: fn(&P) -> u64,
) -> (u64, Vec<&'static str>) {
    let (sender, view) = std::sync::mpsc::channel();
    let builder = Catga::builder().host(host.clone()).data_dir("/data").service(move |n| {
        sender.send(n.projection::<P>()).expect("the test waits");
        Ledger::default()
    });
    let node = builder.start().await.expect("it starts");
    let view = view.recv().expect("a view");
    let found = (view.even_if_incomplete().read(read).expect("readable"), findings(&node));
    assert_eq!(view.read(read).is_err(), found.1.contains(&"view-incomplete"), "{found:?}");
    if !ops.is_empty() {
        change(&node, 1, ops).await.expect("changed");
        host.sleep(2 * MINUTE).await;
    }
    node.shutdown().await;
    host.power_cut().await;
    found
}
