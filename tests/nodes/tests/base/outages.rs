//! Background work outlasts an outage of the node's own parts, and `/health` names it meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use catga::bridges::{BrokerMessage, Inbox, MemoryBroker};
use catga::history::Offset;
use catga::host::Host;
use catga::prelude::*;
use catga::{FaultCode, Limits};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum As {
    ClusterSubscriber,
    NodeSubscriber,
    Send,
    Step,
    Compensation,
    Inbox,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin", error = Refused)]
struct Begin(As, u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "job", error = Refused)]
struct Job {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Refused {
    #[error("it is closed")]
    Closed,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "flow", error = Refused)]
struct Flow(As);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "look", reply = ())]
struct Look {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "begun", stream = Desk, key = desk)]
struct Begun {
    desk: u32,
    kind: As,
}

#[derive(Clone, Default)]
struct Desk;

#[aggregate(name = "desk")]
impl Desk {
    fn begun(&mut self, _event: &Begun) {}
}

#[derive(Default)]
struct Shared {
    /// What each job passes on from its call of the node.
    fault: parking_lot::Mutex<Option<Fault>>,
    is_spared: AtomicBool,
    done: AtomicU32,
}

struct Office(Arc<Shared>);

impl Office {
    fn work(&self) -> Result<(), Fault> {
        self.0.fault.lock().clone().map_or(Ok(()), Err)?;
        self.0.done.fetch_add(1, Relaxed);
        Ok(())
    }
}

#[service]
impl Office {
    async fn begin(&self, Begin(kind, desk): Begin, tx: &mut Tx) -> Answer<(), Refused> {
        match kind {
            As::Send => _ = tx.send(Job {}),
            As::Step | As::Compensation => _ = tx.send(Flow(kind)),
            _ => tx.append(Begun { desk, kind }),
        }
        Ok(())
    }

    async fn job(&self, _job: Job, _tx: &mut Tx) -> Answer<(), Refused> {
        Ok(self.work()?)
    }

    async fn look(&self, _look: Look) -> Answer<()> {
        Ok(())
    }

    async fn flow(&self, Flow(kind): Flow, saga: &Saga) -> Answer<(), Refused> {
        if kind == As::Step {
            return saga.send(Job {}).await;
        }
        saga.send(Begin(As::Inbox, 0)).compensate(Job {}).await?;
        Err(Refused::Closed.into())
    }

    #[subscriber(name = "cluster", each = "cluster", from = "start")]
    async fn cluster(&self, event: &Begun) -> Result<(), Fault> {
        if event.desk == 1 {
            self.0.is_spared.store(true, Relaxed);
            return Ok(());
        }
        if event.kind == As::ClusterSubscriber { self.work() } else { Ok(()) }
    }

    #[subscriber(name = "node", each = "node", from = "start")]
    async fn node(&self, event: &Begun) -> Result<(), Fault> {
        if event.kind == As::NodeSubscriber { self.work() } else { Ok(()) }
    }
}

/// Starts work of `kind` that fails with the fault of a lagging node, or with `code`.
fn during(kind: As, code: Option<FaultCode>, test: impl AsyncFnOnce(&Node, &Shared, &dyn Host)) {
    catga_testkit::run(1, async |host| {
        let (shared, mut limits) = (Arc::new(Shared::default()), Limits::default());
        (limits.delivery_attempts, limits.retry_period) = (2, 5 * MINUTE);
        let (office, topic) = (Office(shared.clone()), MemoryBroker::new().topic("jobs"));
        let builder = Catga::builder().host(host.clone()).limits(limits).service(|_| office);
        let node = builder.take(Inbox::new("in", topic.clone()).command::<Job>()).start().await;
        let node = node.expect("it starts");
        let mut future = node.position();
        future.offset = Offset(u64::MAX);
        let lagging = node.ask(Look {}).after(future).await.expect_err("it is not reached");
        *shared.fault.lock() =
            code.map(|code| Fault::new(code, "not now")).or(lagging.fault().cloned());
        if kind == As::Inbox {
            let mut message = BrokerMessage::default();
            message.id = Some("1".to_owned());
            message.set_json(&Job {}).expect("JSON");
            topic.push(message);
        } else {
            node.send(Begin(kind, 0)).await.expect("it begins");
        }
        test(&node, &shared, &*host).await;
    });
}

/// True if the health names the work during an outage of `time`, and the work is done once after it.
async fn outlasts(node: &Node, shared: &Shared, host: &dyn Host, time: Duration) -> bool {
    host.sleep(time).await;
    let is_named = !node.health().degraded.is_empty();
    *shared.fault.lock() = None;
    host.sleep(3 * MINUTE).await;
    is_named && shared.done.load(Relaxed) == 1 && node.health().degraded.is_empty()
}

#[test]
fn no_work_gives_up_while_the_node_lags() {
    let mut given_up = Vec::new();
    let subscribers = [As::ClusterSubscriber, As::NodeSubscriber];
    for kind in subscribers.into_iter().chain([As::Send, As::Step, As::Compensation, As::Inbox]) {
        during(kind, None, async |node, shared, host| {
            if !outlasts(node, shared, host, 10 * MINUTE).await {
                given_up.push(kind);
            }
        });
    }
    assert_eq!(given_up, []);
}

#[test]
fn overload_uses_up_no_attempts_and_holds_up_no_other_stream() {
    during(As::ClusterSubscriber, Some(FaultCode::Overloaded), async |node, shared, host| {
        node.send(Begin(As::ClusterSubscriber, 1)).await.expect("it begins");
        host.sleep(MINUTE).await;
        assert!(shared.is_spared.load(Relaxed));
        assert!(outlasts(node, shared, host, 2 * MINUTE).await);
    });
}

#[test]
fn an_event_that_always_overloads_ends_as_a_dead_letter() {
    during(As::ClusterSubscriber, Some(FaultCode::Overloaded), async |node, _, host| {
        // Each of the two attempts takes one `retry_period`.
        host.sleep(12 * MINUTE).await;
        assert_eq!(node.letters().with_source("cluster").all().await.expect("listed").len(), 1);
    });
}
