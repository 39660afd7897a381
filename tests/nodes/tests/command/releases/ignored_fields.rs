//! A release adds a field to a command, raises no version, and the former release gets that command.

use std::cell::RefCell;
use std::time::Duration;

use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Builder, FaultCode, Limits};
use catga_host::Host;
use catga_tests::TestCluster;

const DELAY: Duration = Duration::from_secs(20);

thread_local! {
    /// The refunds that handlers have run, as JSON.
    static PAID: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static IS_BANK_OPEN: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

const WHOLE: &str = r#"{"order":1}"#;
const PART: &str = r#"{"order":1,"only":5}"#;

fn pay(refund: &impl Serialize) {
    PAID.with_borrow_mut(|paid| paid.push(serde_json::to_string(refund).expect("JSON")));
}

/// How a refund gets to its handler.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Way {
    Send,
    /// A send with a policy that allows one attempt.
    SendOnce,
    Input,
    Compensation,
    Step,
    /// A step whose input is too large for its plan.
    LargeStep,
    /// The result of `saga.run`.
    Call,
}

const COMMANDS: [Way; 6] =
    [Way::Send, Way::SendOnce, Way::Input, Way::Compensation, Way::Step, Way::LargeStep];

macro_rules! release {
    ($name:ident, $retired:tt, $($fields:tt)*) => {
        #[allow(clippy::needless_update, reason = "only some releases have further fields")]
        mod $name {
            use super::*;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "refund", retired = $retired)]
            pub(super) struct Refund { order: u32, $($fields)* }

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "return", retired = $retired)]
            struct Return(Refund);

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "wire", retired = $retired)]
            struct Wire(Refund);

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "wire-with-letter", retired = $retired)]
            struct WireWithLetter(Refund, String);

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
                async fn refund(&self, cmd: Refund, _tx: &mut Tx) -> Answer<()> {
                    if cmd.order == 1 {
                        pay(&cmd);
                    }
                    Ok(())
                }

                async fn wire(&self, cmd: Wire) -> Answer<()> {
                    if !IS_BANK_OPEN.get() {
                        return Err(Fault::internal("the bank is closed").into());
                    }
                    pay(&cmd.0);
                    Ok(())
                }

                async fn wire_with_letter(&self, cmd: WireWithLetter) -> Answer<()> {
                    if !IS_BANK_OPEN.get() {
                        return Err(Fault::internal("the bank is closed").into());
                    }
                    pay(&cmd.0);
                    Ok(())
                }

                async fn begin(&self, cmd: Begin, tx: &mut Tx) -> Answer<()> {
                    match cmd.0 {
                        Way::Send => _ = tx.send(refund(cmd.1)).after(DELAY),
                        Way::SendOnce => _ = tx.send(refund(cmd.1)).after(DELAY).retry(Retry::new(1, DELAY)),
                        Way::Input => _ = tx.send(Return(refund(cmd.1))),
                        way => _ = tx.send(Sell(way, cmd.1)),
                    }
                    Ok(())
                }

                async fn take_back(&self, cmd: Return, saga: &Saga) -> Answer<()> {
                    saga.sleep(DELAY).await;
                    pay(&cmd.0);
                    Ok(())
                }

                async fn sell(&self, cmd: Sell, saga: &Saga) -> Answer<()> {
                    if matches!(cmd.0, Way::Step) {
                        return saga.send(Wire(refund(cmd.1))).named("wire").await;
                    }
                    if matches!(cmd.0, Way::LargeStep) {
                        return saga.send(WireWithLetter(refund(cmd.1), "a".repeat(600))).named("wire").await;
                    }
                    if matches!(cmd.0, Way::Call) {
                        let found = saga.run("find", || async { Answer::<Refund>::Ok(refund(cmd.1)) }).await?;
                        saga.sleep(DELAY).await;
                        pay(&found);
                        return Ok(());
                    }
                    saga.send(Refund { order: 0, ..refund(None) }).compensate(refund(cmd.1)).await?;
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

release!(old, [],);
release!(new, [], #[serde(skip_serializing_if = "Option::is_none")] only: Option<u32>);
release!(nullable, [], only: Option<u32>);
release!(retired, ["only"],);

#[test]
fn peer_refuses_a_value_that_it_would_drop() {
    for is_balanced in [false, true] {
        catga_testkit::run(1, async |host| {
            let (cluster, caller) = if is_balanced {
                let caller = Catga::builder().remote::<nullable::Refund>();
                (TestCluster::on_server(&host, 1, 2), caller)
            } else {
                (TestCluster::in_memory(&host), nullable::node())
            };
            let _older = cluster.start(0, old::node()).await;
            let newer = cluster.start(1, caller).await;
            newer.send(nullable::refund(None)).await.expect("no value is dropped");
            let Err(Failure::Fault(fault)) = newer.send(nullable::refund(Some(5))).await else {
                panic!("it has run");
            };
            assert_eq!(fault.code(), FaultCode::UpgradePending);
            assert!(fault.message().contains(r#"retired = ["only"]"#), "{fault}");
            assert_eq!(PAID.take(), [WHOLE]);
        });
    }
}

#[test]
fn retry_at_a_former_leader_gets_the_recorded_answer() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let newer = cluster.start(0, new::node()).await;
        let _older = cluster.start(1, old::node()).await;
        newer.send(new::refund(Some(5))).key("k").await.expect("refunded");
        cluster.log().elect(Some(1));
        host.sleep(DELAY).await;
        newer.send(new::refund(Some(5))).key("k").await.expect("it is recognized");
        assert_eq!(PAID.take(), [PART]);
    });
}

/// The release `new` stores a refund, `next` runs for longer than a job is retried, and then `new` runs again. Returns
/// what each of the last two has paid, and whether the rehearsal of `next` has named the field.
fn paid_after(way: Way, only: Option<u32>, next: fn() -> Builder) -> ([Vec<String>; 2], bool) {
    catga_testkit::run(2, async |host| {
        let start = async |builder: Builder, build| {
            let mut limits = Limits::default();
            limits.retry_period = DELAY;
            host.set_build_id(build);
            let builder = builder.limits(limits).host(host.clone()).data_dir("/data");
            builder.start().await.expect("it starts")
        };
        IS_BANK_OPEN.set(false);
        let node = start(new::node(), 1).await;
        node.send(new::Begin(way, only)).await.expect("begun");
        host.sleep(DELAY / 4).await;
        node.shutdown().await;
        IS_BANK_OPEN.set(true);

        let node = start(next(), 2).await;
        let mut findings = node.health().findings.into_iter();
        let is_named =
            findings.any(|it| it.code == "rehearsal-failed" && it.message.contains("`only`"));
        host.sleep(DELAY * 6).await;
        node.shutdown().await;
        let by_next = PAID.take();

        let _node = start(new::node(), 1).await;
        host.sleep(DELAY * 6).await;
        ([by_next, PAID.take()], is_named)
    })
}

#[test]
fn stored_value_that_a_rollback_would_drop_waits_for_the_next_release() {
    for way in COMMANDS.into_iter().chain([Way::Call]) {
        let waited = ([vec![], vec![PART.to_owned()]], true);
        assert_eq!(paid_after(way, Some(5), old::node), waited, "{way:?}");
        let paid = ([vec![WHOLE.to_owned()], vec![]], false);
        assert_eq!(paid_after(way, None, old::node), paid, "{way:?}");
    }
}

#[test]
fn retired_field_is_dropped() {
    for way in COMMANDS {
        let paid = ([vec![WHOLE.to_owned()], vec![]], false);
        assert_eq!(paid_after(way, Some(5), retired::node), paid, "{way:?}");
    }
}
