//! Reading aggregates with `States`, and listing them by their indexes.

mod before_commit;
mod builds;
mod damage;
mod failed_streams;
mod filters;
mod get;
mod golden;
mod guards;
mod http;
mod model;
mod orders;
mod pages;
mod rebuilds;
mod releases;
mod selections;
mod single_values;
mod sizes;
mod stored_states;
mod tenants;
mod values;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga::history::Offset;
use catga::prelude::*;
use catga::{Builder, FaultCode};
use catga_host::Host;
use catga_testkit::{VirtualHost, Wait, disk, run};
use catga_tests::{TestCluster, fault, leader};

use self::orders::*;

const INDEX_FILES: &str = "/data/views/indexes";

/// A state of this size makes the node save its indexes.
const SAVED_BYTES: usize = 4 << 20;

const NO_FINDINGS: [&str; 0] = [];
const NO_IDS: [u32; 0] = [];

async fn start_in_memory(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    builder.host(host.clone()).start().await.expect("it starts")
}

/// Cuts the power of the former node, if there is one, and starts a node on the disk of `host`.
async fn start(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    start_in(host, builder, "/data".into()).await
}

async fn start_in(host: &Arc<VirtualHost>, builder: Builder, dir: catga::DataDir) -> Node {
    host.power_cut().await;
    builder.name("node1").host(host.clone()).data_dir(dir).start().await.expect("it starts")
}

/// Runs `test` on a machine whose executable stays the same until the test sets another build id.
fn run_one_build(test: impl AsyncFnOnce(Arc<VirtualHost>)) {
    run(1, async |host| {
        host.set_build_id(1);
        test(host).await;
    });
}

fn findings(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|finding| finding.code).collect()
}

/// The message of the finding `code`, if the node has that finding.
fn finding(node: &Node, code: &str) -> Option<String> {
    let found = node.health().findings.into_iter().find(|finding| finding.code == code);
    found.map(|finding| finding.message)
}

/// The offset up to which the files have the node's only indexes.
fn saved_offset(node: &Node) -> Option<Offset> {
    let statuses = node.projections();
    let status = statuses.iter().find(|status| status.name.ends_with(".indexes"));
    status.expect("the node has indexes").checkpointed
}

fn index_files(host: &VirtualHost) -> Vec<PathBuf> {
    host.disk().paths().into_iter().filter(|path| path.starts_with(INDEX_FILES)).collect()
}

/// Lets each write to the files of indexes fail as on a full disk, until the disk is healed.
fn refuse_saves(host: &VirtualHost) {
    let writes = disk::Fault::of(disk::Call::Write).every().error(std::io::ErrorKind::StorageFull);
    host.disk().fail(writes.on(|path| path.starts_with(INDEX_FILES)));
}

/// Makes the node save the indexes of its orders, in small files.
///
/// A large order causes the save. The save fails until that order has ended, so the files do not have the order.
async fn save_indexes(host: &VirtualHost, node: &Node) {
    let id = 1_000_000 + node.position().offset.0 as u32;
    refuse_saves(host);
    place(node, id, "ballast", 0).await;
    edit(node, id, Change::Padding(SAVED_BYTES)).await;
    Wait::secs(120).until("the save fails", || finding(node, "work-failing").is_some()).await;

    node.send(Archive(id)).await.expect("archived");
    let end = node.position().offset;
    let is_folded = || node.projections().iter().all(|status| status.position.offset >= end);
    Wait::secs(5).until("the end is folded", is_folded).await;
    host.disk().heal();
    Wait::secs(120).until("the indexes are saved", || saved_offset(node) >= Some(end)).await;
}

/// Waits until the events that have placed the `ended` orders are forgotten.
async fn wait_until_forgotten(node: &Node, ended: &[u32]) {
    let are_forgotten = async || {
        let page = node.events().all_tenants().of::<Placed>().page(100).await.expect("a page");
        let mut placed = page.events.iter().map(|event| event.decode::<Placed>().expect("valid"));
        !placed.any(|placed| ended.contains(&placed.id))
    };
    Wait::secs(300).every_ms(1000).until_async("the events are forgotten", are_forgotten).await;
}

async fn write_file(host: &VirtualHost, path: &Path, contents: &[u8]) {
    let files = host.files();
    let dir = path.parent().expect("a directory");
    files.create_dir(dir).await.expect("created");
    let file = files.open(path, catga_host::Open::Create).expect("created");
    file.write_at(contents, 0).expect("written");
    file.sync().await.expect("synced");
    files.sync_dir(dir).await.expect("synced");
}
