//! A release adds a field to a command, raises no version, and the former release runs that command.

use std::time::Duration;

use catga::Builder;
use catga::prelude::*;
use catga_tests::TestCluster;

const DELAY: Duration = Duration::from_secs(20);

/// How a refund gets to its handler.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Way {
    Send,
    Input,
    Compensation,
    Step,
}

macro_rules! release {
    ($name:ident, $version:tt, $($fields:tt)*) => {
        mod $name {
            use super::*;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "refund", version = $version)]
            pub(super) struct Refund { order: u32, $($fields)* }

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "return", version = $version)]
            struct Return(Refund);

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "wire", version = $version)]
            struct Wire(Refund);

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "sell")]
            struct Sell(Way, Option<u32>);

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "begin")]
            pub(super) struct Begin(pub(super) Way, pub(super) Option<u32>);

            pub(super) fn refund(only: Option<u32>) -> Refund {
                serde_json::from_value(serde_json::json!({ "order": 1, "only": only })).expect("a refund")
            }

            struct Shop;

            #[service]
            impl Shop {
                async fn refund(&self, _cmd: Refund, _tx: &mut Tx) -> Answer<()> {
                    Ok(())
                }

                async fn wire(&self, _cmd: Wire) -> Answer<()> {
                    Err(Fault::internal("the bank is closed").into())
                }

                async fn begin(&self, cmd: Begin, tx: &mut Tx) -> Answer<()> {
                    match cmd.0 {
                        Way::Send => _ = tx.send(refund(cmd.1)).after(DELAY),
                        Way::Input => _ = tx.send(Return(refund(cmd.1))),
                        way => _ = tx.send(Sell(way, cmd.1)),
                    }
                    Ok(())
                }

                async fn take_back(&self, _cmd: Return, saga: &Saga) -> Answer<()> {
                    saga.sleep(DELAY).await;
                    Ok(())
                }

                async fn sell(&self, cmd: Sell, saga: &Saga) -> Answer<()> {
                    if matches!(cmd.0, Way::Step) {
                        return saga.send(Wire(refund(cmd.1))).named("wire").await;
                    }
                    saga.send(refund(None)).compensate(refund(cmd.1)).await?;
                    saga.sleep(DELAY).await;
                    Err(Fault::invalid("sold out").into())
                }
            }

            pub(super) fn node() -> Builder {
                Catga::builder().service(|_| Shop)
            }
        }
    };
}

release!(old, 1,);
release!(new, 1, #[serde(skip_serializing_if = "Option::is_none")] only: Option<u32>);
release!(nullable, 1, only: Option<u32>);
release!(retired, 1, #[serde(rename = "only", skip_serializing)] _only: Option<u32>);
release!(versioned, 2,);
release!(blank, 1, #[serde(default)] urgent: bool, #[serde(default)] tags: Vec<u32>, #[serde(default)] note: String, only: Option<u32>);

fn is_told(node: &Node) -> bool {
    let findings = node.health().findings;
    findings.iter().any(|it| it.code == "field-ignored" && it.message.contains("`only`"))
}

#[test]
fn value_that_a_peer_ignores_is_a_finding() {
    for is_balanced in [false, true] {
        catga_testkit::run(1, async |host| {
            let (cluster, caller) = match is_balanced {
                true => (
                    TestCluster::on_server(&host, 1, 2),
                    Catga::builder().remote::<nullable::Refund>(),
                ),
                false => (TestCluster::in_memory(&host), nullable::node()),
            };
            let older = cluster.start(0, old::node()).await;
            let newer = cluster.start(1, caller).await;
            newer.send(nullable::refund(None)).await.expect("refunded");
            assert!(!is_told(&older));
            newer.send(nullable::refund(Some(5))).await.expect("refunded");
            assert!(is_told(&older));
        });
    }
}

#[test]
fn false_and_empty_are_no_finding_and_do_not_hide_a_zero() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let older = cluster.start(0, old::node()).await;
        let newer = cluster.start(1, blank::node()).await;
        newer.send(blank::refund(None)).await.expect("refunded");
        assert!(older.health().findings.is_empty());
        newer.send(blank::refund(Some(0))).await.expect("refunded");
        assert!(is_told(&older));
    });
}

/// The release `new` stores a refund, and `next` gets to run it.
fn after<T>(way: Way, only: Option<u32>, next: fn() -> Builder, read: fn(&Node) -> T) -> T {
    catga_testkit::run(2, async |host| {
        let start = async |builder: Builder, build| {
            host.set_build_id(build);
            builder.host(host.clone()).data_dir("/data").start().await.expect("it starts")
        };
        let node = start(new::node(), 1).await;
        node.send(new::Begin(way, only)).await.expect("begun");
        node.host().sleep(DELAY / 4).await;
        node.shutdown().await;
        drop(node);
        let node = start(next(), 2).await;
        node.host().sleep(DELAY * 2).await;
        read(&node)
    })
}

#[test]
fn stored_value_that_a_rollback_ignores_is_a_finding() {
    let ways = [Way::Send, Way::Input, Way::Compensation, Way::Step];
    assert_eq!(ways.map(|way| after(way, Some(5), old::node, is_told)), [true; 4]);
    assert_eq!(ways.map(|way| after(way, None, old::node, is_told)), [false; 4]);
}

#[test]
fn declared_removal_is_no_finding() {
    for next in [retired::node, versioned::node] {
        for way in [Way::Send, Way::Input, Way::Compensation, Way::Step] {
            assert!(!after(way, Some(5), next, is_told), "{way:?}");
        }
    }
}
