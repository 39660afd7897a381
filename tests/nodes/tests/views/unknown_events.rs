//! A release renames an event, with and without a past schema.

mod resuming;

use std::path::Path;

use catga::prelude::*;
use catga::{Builder, DataDir, Past};
use catga_tests::wait_until;
use futures_util::future::join_all;

macro_rules! release {
    ($name:ident, $($event:tt)*) => {
        mod $name {
            use super::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event($($event)*, stream = Member, key = member)]
            pub(super) struct Activated {
                pub(super) member: u32,
            }

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "member.visited", stream = Member, key = member)]
            pub(super) struct Visited {
                pub(super) member: u32,
            }

            #[derive(Clone, Default)]
            pub(super) struct Member;

            #[aggregate(name = "member")]
            impl Member {
                fn activated(&mut self, _event: &Activated) {}
                fn visited(&mut self, _event: &Visited) {}
            }

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "member.leave")]
            pub(super) struct Leave(pub(super) u32);

            #[derive(Debug, Default, Serialize, Deserialize)]
            struct Active(u32);

            #[projection(name = "active", version = 1)]
            impl Active {
                fn activated(&mut self, _event: &Activated) {
                    self.0 += 1;
                }
            }

            pub(super) struct Members;

            #[service]
            impl Members {
                async fn leave(&self, Leave(member): Leave, tx: &mut Tx) -> Answer<()> {
                    tx.load::<Member>(&member).await?.expect("a member").end(Visited { member });
                    Ok(())
                }
            }

            pub(super) fn node() -> Builder {
                Catga::builder().service(|n| {
                    drop(n.projection::<Active>());
                    Members
                })
            }
        }
    };
}

release!(old, name = "member.activated");
release!(renamed, name = "member.started");
release!(converted, name = "member.started", version = 2, past = FormerName);

#[derive(Past, Deserialize)]
#[past(name = "member.activated", version = 1)]
struct FormerName {
    member: u32,
}

impl From<FormerName> for converted::Activated {
    fn from(FormerName { member }: FormerName) -> Self {
        Self { member }
    }
}

async fn start(builder: Builder, dir: &Path) -> Node {
    builder.data_dir(DataDir::new(dir)).start().await.expect("it starts")
}

async fn reported(builder: Builder, dir: &Path) -> Vec<String> {
    let node = start(builder, dir).await;
    let findings = node.health().findings.into_iter();
    node.shutdown().await;
    findings.filter(|it| it.code == "event-unknown").map(|it| it.message).collect()
}

async fn visit(node: &Node, count: u32) {
    for _ in 0..count / 100 {
        let visits = (100..200).map(|member| node.publish(old::Visited { member }).into_future());
        assert!(join_all(visits).await.iter().all(Result::is_ok));
    }
}

#[tokio::test]
async fn a_former_name_is_reported_at_once_in_a_short_history() {
    for (before, after) in [(0, 0), (700, 700)] {
        let dir = tempfile::tempdir().expect("a directory");
        let node = start(old::node(), dir.path()).await;
        visit(&node, before).await;
        node.publish(old::Activated { member: 1 }).await.expect("recorded");
        visit(&node, after).await;
        node.shutdown().await;

        let found = reported(renamed::node(), dir.path()).await;
        assert!(matches!(&found[..], [only] if only.contains("`member.activated`")), "{found:?}");
        assert!(reported(old::node(), dir.path()).await.is_empty());
        assert!(reported(converted::node(), dir.path()).await.is_empty());
    }
}

#[tokio::test]
async fn one_event_with_a_former_name_is_found_within_a_long_history() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(old::node(), dir.path()).await;
    visit(&node, 5900).await;
    node.publish(old::Activated { member: 1 }).await.expect("recorded");
    visit(&node, 500).await;
    node.shutdown().await;

    let node = start(renamed::node(), dir.path()).await;
    let is_reported = || node.health().findings.iter().any(|it| it.code == "event-unknown");
    wait_until("it is reported", is_reported).await;
    node.shutdown().await;
}

#[tokio::test]
async fn an_ended_stream_is_reported_too_since_views_fold_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(old::node(), dir.path()).await;
    node.publish(old::Activated { member: 1 }).await.expect("recorded");
    node.send(old::Leave(1)).await.expect("ended");
    node.shutdown().await;
    assert_eq!(reported(renamed::node(), dir.path()).await.len(), 1);
}

#[tokio::test]
async fn an_aggregate_without_methods_may_have_any_event() {
    #[derive(Clone, Default)]
    struct Audit;

    #[aggregate(name = "member")]
    impl Audit {}

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "member.audited", stream = Audit, key = member)]
    struct Audited {
        member: u32,
    }

    #[derive(Debug, Default, Serialize, Deserialize)]
    struct Audits;

    #[projection(name = "audits", version = 1)]
    impl Audits {
        fn audited(&mut self, _event: &Audited) {}
    }

    let dir = tempfile::tempdir().expect("a directory");
    let node = start(old::node(), dir.path()).await;
    node.publish(old::Activated { member: 1 }).await.expect("recorded");
    node.shutdown().await;
    let reader = Catga::builder().service(|n| {
        drop(n.projection::<Audits>());
        old::Members
    });
    assert!(reported(reader, dir.path()).await.is_empty());
}
