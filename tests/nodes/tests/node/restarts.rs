//! What a shutdown completes, and what the next start still knows or computes again.

use std::cell::Cell;
use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga::bridges::{BrokerMessage, Inbox, MemoryBroker};
use catga::prelude::*;
use catga::{Builder, FaultCode};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Case {
    Usual,
    Rare,
    CallsSaga,
    HangsOnNode,
    HangsInCluster,
    HangsInSend,
    HangsInStep,
    SendsHangingTx,
    HangsWithTx,
    Rejected,
    Busy,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "file")]
struct File(Case);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "hang")]
struct Hang {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "review")]
struct Review(Case);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "fees", reply = u64)]
struct GetFees {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "filed", stream = Shelf, key = shelf)]
struct Filed {
    shelf: u32,
    case: Case,
}

#[derive(Clone, Default)]
struct Shelf;

#[aggregate(name = "shelf")]
impl Shelf {
    fn filed(&mut self, _: &Filed) {}
}

thread_local! {
    /// Stands for a constant of the executable.
    static RARE_FEE: Cell<u64> = const { Cell::new(0) };
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Fees(u64);

#[projection(name = "fees")]
impl Fees {
    fn filed(&mut self, event: &Filed) {
        self.0 = self.0.strict_add(if event.case == Case::Rare { RARE_FEE.get() } else { 1 });
    }
}

#[derive(Default)]
struct Shared {
    node: OnceLock<Node>,
    count: AtomicU32,
}

struct Court(Arc<Shared>, View<Fees>);

#[service]
impl Court {
    async fn file(&self, File(case): File, tx: &mut Tx) -> Answer<()> {
        match case {
            Case::Busy => {
                self.0.count.fetch_add(1, Relaxed);
                let fault = Fault::new(FaultCode::DependencyUnavailable, "not now");
                return Err(fault.with_retry_after(Duration::from_secs(600)).into());
            }
            Case::SendsHangingTx => _ = tx.send(File(Case::HangsWithTx)),
            Case::HangsWithTx => pending().await,
            Case::HangsInSend => _ = tx.send(Hang {}),
            Case::HangsInStep => _ = tx.send(Review(case)),
            _ => tx.append(Filed { shelf: 1, case }),
        }
        Ok(())
    }

    async fn hang(&self, _: Hang) -> Answer<()> {
        pending().await
    }

    async fn review(&self, Review(case): Review, saga: &Saga) -> Answer<()> {
        match case {
            Case::HangsInStep => saga.send(Hang {}).await,
            Case::Rejected => Err(Fault::invalid("it is closed").into()),
            _ => saga.run("read", || async { Ok(()) }).await,
        }
    }

    async fn fees(&self, _: GetFees) -> Answer<u64> {
        Ok(self.1.read(|fees| fees.0)?)
    }

    #[subscriber(name = "cluster", each = "cluster", from = "start")]
    async fn once(&self, event: &Filed) -> Result<(), Fault> {
        if event.case == Case::HangsInCluster { pending().await } else { Ok(()) }
    }

    #[subscriber(name = "node", each = "node", from = "start")]
    async fn on_each(&self, event: &Filed) -> Result<(), Fault> {
        if let (Case::CallsSaga, Some(node)) = (event.case, self.0.node.get()) {
            pass(node, 2).await;
            node.send(Review(event.case)).await.map_err(Failure::into_fault)?;
            self.0.count.fetch_add(1, Relaxed);
        }
        if event.case == Case::HangsOnNode { pending().await } else { Ok(()) }
    }
}

async fn start(host: &Arc<VirtualHost>, builder: Builder) -> (Node, Arc<Shared>) {
    let shared = Arc::new(Shared::default());
    let own = shared.clone();
    let builder = builder.host(host.clone()).service(|n| Court(own, n.projection()));
    (builder.data_dir("/data").start().await.expect("it starts"), shared)
}

async fn pass(node: &Node, seconds: u64) {
    node.host().sleep(Duration::from_secs(seconds)).await;
}

fn codes(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|it| it.code).collect()
}

#[test]
fn a_node_subscriber_gets_the_answer_of_a_saga_during_a_shutdown() {
    run(1, async |host| {
        let (node, shared) = start(&host, Catga::builder()).await;
        shared.node.get_or_init(|| node.clone());
        node.send(File(Case::CallsSaga)).await.expect("filed");
        host.sleep(Duration::from_secs(1)).await;
        assert!(node.shutdown().await);
        assert_eq!(shared.count.load(Relaxed), 1);
    });
}

#[test]
fn the_finding_of_a_schedule_outlasts_a_restart() {
    run(1, async |host| {
        host.set_wall("2027-01-01T10:00:10Z".parse::<Timestamp>().expect("a time"));
        for seconds in [120, 5] {
            let builder =
                Catga::builder().schedule("rejected", "* * * * *", || Review(Case::Rejected));
            let (node, _) = start(&host, builder).await;
            pass(&node, seconds).await;
            assert!(codes(&node).contains(&"schedule-rejected"), "after {seconds} s");
            node.shutdown().await;
        }
    });
}

#[test]
fn work_that_hangs_stays_a_finding_when_its_attempt_begins_again() {
    let cases = [
        Case::HangsOnNode,
        Case::HangsInCluster,
        Case::HangsInSend,
        Case::HangsInStep,
        Case::SendsHangingTx,
    ];
    let healthy_checks = cases.map(|case| {
        run(1, async |host| {
            let ((node, _), mut healthy) = (start(&host, Catga::builder()).await, 0);
            node.send(File(case)).await.expect("filed");
            pass(&node, 45).await;
            for _ in 0..70 {
                healthy += u32::from(codes(&node).is_empty());
                pass(&node, 10).await;
            }
            healthy
        })
    });
    assert_eq!(healthy_checks, [0; 5]);
}

#[test]
fn an_inbox_tries_again_when_a_fault_asks_or_an_operator_skips() {
    run(1, async |host| {
        let (topic, mut message) = (MemoryBroker::new().topic("cases"), BrokerMessage::default());
        message.id = Some("1".to_owned());
        message.set_json(&File(Case::Busy)).expect("JSON");
        topic.push(message);
        let inbox = Inbox::new("in", topic).command::<File>();
        let (node, shared) = start(&host, Catga::builder().take(inbox)).await;
        for attempts in 1..=2 {
            pass(&node, 400).await;
            assert_eq!(
                (shared.count.load(Relaxed), codes(&node)),
                (attempts, vec!["work-failing"])
            );
        }
        assert!(node.skip_event("in"));
        pass(&node, 5).await;
        assert_eq!(codes(&node), ["dead-letters"]);
    });
}

#[test]
fn another_executable_folds_a_projection_again_once() {
    run(1, async |host| {
        for (build, fee, expected) in [(1, 100, 140), (2, 200, 241), (2, 300, 242)] {
            host.set_build_id(build);
            RARE_FEE.set(fee);
            let (node, _) = start(&host, Catga::builder()).await;
            for case in [Case::Usual; 40].into_iter().chain([Case::Rare]).filter(|_| build == 1) {
                node.send(File(case)).await.expect("filed");
            }
            assert_eq!((node.ask(GetFees {}).await, codes(&node)), (Ok(expected), vec![]));
            node.send(File(Case::Usual)).await.expect("filed");
            node.shutdown().await;
        }
    });
}

#[test]
fn a_view_that_another_executable_cannot_fold_again_fails_its_reads_until_a_rollback() {
    run(1, async |host| {
        for (round, (build, fee)) in [(1, 0), (2, u64::MAX), (1, 0)].into_iter().enumerate() {
            host.set_build_id(build);
            RARE_FEE.set(fee);
            let (node, _) = start(&host, Catga::builder()).await;
            for case in [Case::Usual; 40].into_iter().chain([Case::Rare]).filter(|_| round == 0) {
                node.send(File(case)).await.expect("filed");
            }
            let fees = node.ask(GetFees {}).await.map_err(|it| it.fault().map(Fault::code));
            let expected = match build {
                1 => (Ok(40), vec![]),
                _ => (Err(Some(FaultCode::ProjectionQuarantined)), vec!["view-unproven"]),
            };
            assert_eq!((fees, codes(&node)), expected);
            node.shutdown().await;
        }
    });
}

#[test]
fn a_view_serves_and_misses_no_event_while_a_slow_copy_is_made() {
    run(1, async |host| {
        host.set_build_id(1);
        let (node, _) = start(&host, Catga::builder()).await;
        for case in [Case::Usual; 40].into_iter().chain([Case::Rare]) {
            node.send(File(case)).await.expect("filed");
        }
        node.shutdown().await;
        host.set_build_id(2);
        RARE_FEE.set(1000);
        host.disk().set_sync_time(Duration::from_secs(1)..=Duration::from_secs(1));
        let (node, _) = start(&host, Catga::builder()).await;
        assert_eq!((node.ask(GetFees {}).await, codes(&node)), (Ok(40), vec!["view-refolding"]));
        for _ in 0..10 {
            node.send(File(Case::Usual)).await.expect("filed");
        }
        assert_eq!((node.ask(GetFees {}).await, codes(&node)), (Ok(1050), vec![]));
    });
}
