//! One job in trouble shows although others of its name succeed, and does not hold them up.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use catga::Builder;
use catga::prelude::*;
use futures_util::future::try_join;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Does {
    Succeed,
    Linger,
    Hang,
    Reject,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Refused {
    #[error("it is closed")]
    Closed,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "job", error = Refused)]
struct Job(Does);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "flow", error = Refused)]
struct Flow(As, Does);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin")]
struct Begin(As, Does);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum As {
    Send,
    Step,
    LongStep,
    ParallelStep,
    Compensation,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "asked", stream = Desk, key = desk)]
struct Asked {
    desk: u32,
    does: Does,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "rung", stream = Desk, key = desk)]
struct Rung {
    desk: u32,
}

#[derive(Clone, Default)]
struct Desk;

#[aggregate(name = "desk")]
impl Desk {
    fn asked(&mut self, _event: &Asked) {}
    fn rung(&mut self, _event: &Rung) {}
}

#[derive(Default)]
struct Shared {
    is_open: AtomicBool,
    served: AtomicU32,
}

struct Office(Arc<Shared>);

#[service]
impl Office {
    async fn begin(&self, Begin(kind, does): Begin, tx: &mut Tx) -> Answer<()> {
        match kind {
            As::Send => _ = tx.send(Job(does)),
            _ => _ = tx.send(Flow(kind, does)),
        }
        Ok(())
    }

    async fn job(&self, Job(does): Job) -> Answer<(), Refused> {
        match does {
            Does::Hang => pending().await,
            Does::Linger => wait_until_passed(5).await,
            Does::Reject if !self.0.is_open.load(Relaxed) => return Err(Refused::Closed.into()),
            _ => {}
        }
        Ok(())
    }

    async fn flow(&self, Flow(kind, does): Flow, saga: &Saga) -> Answer<(), Refused> {
        match kind {
            As::Send | As::Step => saga.send(Job(does)).await,
            As::LongStep => saga.send(Job(does)).within(3600 * SECOND).await,
            As::ParallelStep => {
                let others = async {
                    for _ in 0..20 {
                        saga.send(Job(Does::Linger)).await?;
                    }
                    Ok(())
                };
                try_join(async { saga.send(Job(does)).await }, others).await.map(drop)
            }
            As::Compensation => {
                saga.send(Job(Does::Succeed)).compensate(Job(does)).await?;
                Err(Refused::Closed.into())
            }
        }
    }

    #[subscriber(name = "serve", each = "cluster", from = "now")]
    async fn serve(&self, event: &Asked, tx: &mut Tx) -> Result<(), Fault> {
        if event.does == Does::Linger {
            tx.load::<Desk>(&0_u32).await?;
            tx.append(Rung { desk: 1 });
        }
        self.job(Job(event.does)).await.map_err(|_| Fault::invalid("it is closed"))?;
        self.0.served.fetch_add(u32::from(event.does != Does::Linger), Relaxed);
        Ok(())
    }
}

/// Waits in virtual time.
async fn wait_until_passed(seconds: u32) {
    tokio::time::sleep(seconds * SECOND).await;
}

fn with(configure: fn(Builder) -> Builder, test: impl AsyncFnOnce(&Node, &Shared)) {
    catga_testkit::run(1, async |host| {
        let shared = Arc::new(Shared::default());
        let office = Office(shared.clone());
        let builder = configure(Catga::builder().host(host).service(|_| office));
        test(&builder.start().await.expect("it starts"), &shared).await;
    });
}

fn codes(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|it| it.code).collect()
}

#[test]
fn an_attempt_that_hangs_shows_among_successful_ones() {
    for kind in [As::Send, As::Step, As::LongStep, As::ParallelStep, As::Compensation] {
        with(std::convert::identity, async |node, _| {
            let codes_after = async |seconds| {
                for _ in 0..seconds / 10 {
                    node.send(Begin(kind, Does::Succeed)).await.expect("recorded");
                    wait_until_passed(10).await;
                }
                codes(node)
            };
            assert_eq!(codes_after(60).await, [""; 0], "{kind:?}");
            node.send(Begin(kind, Does::Hang)).await.expect("recorded");
            if matches!(kind, As::LongStep) {
                assert_eq!(codes_after(290).await, [""; 0], "it may take long");
            }
            assert_eq!(codes_after(50).await, ["work-stalled"], "{kind:?}");
        });
    }
}

#[test]
fn a_delivery_that_keeps_conflicting_lets_other_streams_pass() {
    with(std::convert::identity, async |node, shared| {
        node.publish(Asked { desk: 2, does: Does::Linger }).await.expect("recorded");
        for asked in 1..=100 {
            node.publish(Rung { desk: 0 }).await.expect("recorded");
            node.publish(Asked { desk: 3, does: Does::Succeed }).await.expect("recorded");
            wait_until_passed(2).await;
            assert!(asked - shared.served.load(Relaxed) <= 5, "of {asked}");
        }
        assert_eq!(codes(node), ["delivery-failing"]);
        wait_until_passed(20).await;
        assert_eq!(codes(node), [""; 0]);
    });
}

#[test]
fn the_rejected_saga_of_an_occurrence_is_a_finding_until_one_succeeds() {
    let schedules = |builder: Builder| {
        let builder = builder.schedule("good", "* * * * *", || Job(Does::Succeed));
        builder.schedule("saga", "* * * * *", || Flow(As::Step, Does::Reject))
    };
    with(schedules, async |node, shared| {
        wait_until_passed(70).await;
        assert_eq!(codes(node), ["schedule-rejected"]);
        shared.is_open.store(true, Relaxed);
        wait_until_passed(70).await;
        assert_eq!(codes(node), [""; 0]);
    });
}

#[test]
fn a_paused_subscriber_retries_a_dead_letter() {
    with(std::convert::identity, async |node, shared| {
        node.publish(Asked { desk: 2, does: Does::Reject }).await.expect("recorded");
        {
            // A copy that lacks a field, so that the subscriber cannot decode it.
            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "asked", stream = Desk, key = desk)]
            struct Asked {
                desk: u32,
            }

            node.publish(Asked { desk: 3 }).await.expect("recorded");
        }
        wait_until_passed(1).await;
        shared.is_open.store(true, Relaxed);
        let letter = node.letters().with_source("serve").all().await.expect("listed").remove(0);
        node.letters().retry(&letter.id).await.expect("recorded");
        wait_until_passed(60).await;
        assert_eq!((shared.served.load(Relaxed), codes(node)), (1, vec!["subscriber-paused"]));
    });
}

#[test]
fn the_status_of_a_stuck_compensation_has_its_attempt() {
    with(std::convert::identity, async |node, _| {
        node.send(Flow(As::Compensation, Does::Reject)).key("a").await.expect_err("refused");
        wait_until_passed(1).await;
        let step = node.saga::<Flow>("a").status().await.expect("it exists").steps.remove(0);
        assert_eq!(
            (serde_json::json!(step.compensation_state), step.attempts),
            ("stuck".into(), 1)
        );
        assert!(step.last_error.expect("an error").contains("was rejected"));
    });
}
