//! The search goes on after a restart, and after a failed read.

use std::sync::Arc;

use catga::backend::{Backend, Parts};
use catga::host::Host;
use catga_core::NodeName;
use catga_testkit::VirtualHost;

use super::*;
use crate::checkpoints::persistent_journal::PersistentJournal;

#[derive(Debug)]
struct WithViews(PersistentJournal);

impl Backend for WithViews {
    async fn open(self, host: Arc<dyn Host>, _node: NodeName) -> Result<Parts, Fault> {
        Ok(Parts::new(Arc::new(self.0)).with_views(host.files(), Path::new("/views").to_owned()))
    }
}

async fn start_on<A: catga_core::Aggregate>(
    host: &Arc<VirtualHost>,
    journal: &PersistentJournal,
) -> Node {
    let builder = Catga::builder().host(host.clone()).aggregate::<A>();
    builder.backend(WithViews(journal.clone())).start().await.expect("it starts")
}

/// One activation and 500 visits, each on a page of its own.
async fn history(host: &Arc<VirtualHost>) -> PersistentJournal {
    let journal = PersistentJournal::new().await;
    let node = start_on::<old::Member>(host, &journal).await;
    node.publish(old::Activated { member: 1 }).await.expect("recorded");
    visit(&node, 500).await;
    node.shutdown().await;
    journal.pages().limit = Some(1);
    journal
}

async fn wait_until_searched(host: &VirtualHost) {
    wait_until("the search ends", || !host.tasks().contains(&"unknown-events")).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_same_executable_continues_from_the_bookmark() {
    let host = VirtualHost::new(1);
    let journal = history(&host).await;
    for (build, reads_all) in [(1, true), (1, false), (2, true)] {
        host.set_build_id(build);
        journal.pages().starts.clear();
        let node = start_on::<old::Member>(&host, &journal).await;
        wait_until_searched(&host).await;
        node.shutdown().await;
        let has_read = |offset| journal.pages().starts.iter().any(|it| it.abs_diff(offset) < 5);
        assert_eq!([200, 480].map(has_read), [reads_all, true]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_part_that_cannot_be_read_is_searched_later() {
    let host = VirtualHost::new(1);
    let journal = history(&host).await;
    journal.pages().damaged_upto = 20;
    journal.pages().starts.clear();
    let node = start_on::<renamed::Member>(&host, &journal).await;
    let is_reported = || node.health().findings.iter().any(|it| it.code == "event-unknown");
    let has_passed = || journal.pages().starts.iter().any(|it| it.abs_diff(480) < 5);
    wait_until("the later events are read", has_passed).await;
    assert!(!is_reported());

    journal.pages().damaged_upto = 0;
    wait_until_searched(&host).await;
    assert!(is_reported());
    node.shutdown().await;
}
