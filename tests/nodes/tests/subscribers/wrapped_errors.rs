//! A fault decides the retries of a delivery, whatever error the subscriber wraps it in.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use catga::plumbing::Each;
use catga::prelude::*;
use catga::subscribers::SubscriberError;
use catga::{Builder, FaultCode, RootKeys};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::TestCluster;
use parking_lot::Mutex;

const CONTEXT: &str = "cannot confirm the order";
const NO_MAILBOX: &str = "invalid-message: no such mailbox";
const WITH_CONTEXT: &str = "cannot confirm the order: invalid-message: no such mailbox";
const PAUSE: Duration = Duration::from_mins(10);

/// Each subscriber, and the text that it shows for an unknown mailbox.
const SUBSCRIBERS: [(&str, &str); 10] = [
    ("anyhow", WITH_CONTEXT),
    ("source", WITH_CONTEXT),
    ("printed-source", WITH_CONTEXT),
    ("transparent", NO_MAILBOX),
    ("transparent-in-context", WITH_CONTEXT),
    ("boxed", WITH_CONTEXT),
    ("failure", WITH_CONTEXT),
    ("outside", WITH_CONTEXT),
    ("from-error", "internal: cannot confirm the order: invalid-message: no such mailbox"),
    ("string", NO_MAILBOX),
];

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = order)]
struct Placed {
    order: u32,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn placed(&mut self, _event: &Placed) {}
}

#[derive(Debug, thiserror::Error)]
enum MailError {
    #[error("cannot confirm the order")]
    Source(#[source] Fault),
    #[error("cannot confirm the order: {0}")]
    PrintedSource(#[from] Fault),
    #[error(transparent)]
    Transparent(Fault),
}

/// Gives each subscriber the same answers, and notes when it has called.
#[derive(Clone)]
struct MailServer {
    host: Arc<VirtualHost>,
    /// Gets the number of the subscriber's call, from 1.
    answer: fn(usize) -> Result<(), Fault>,
    calls: Arc<Mutex<Vec<Call>>>,
}

struct Call {
    subscriber: &'static str,
    at: Duration,
}

impl MailServer {
    fn new(host: &Arc<VirtualHost>, answer: fn(usize) -> Result<(), Fault>) -> Self {
        Self { host: host.clone(), answer, calls: Arc::default() }
    }

    fn send(&self, delivery: &Delivery) -> Result<(), Fault> {
        self.calls.lock().push(Call { subscriber: delivery.subscriber, at: self.host.now() });
        (self.answer)(self.times_of(delivery.subscriber).len())
    }

    fn times_of(&self, subscriber: &str) -> Vec<Duration> {
        let calls = self.calls.lock();
        calls.iter().filter(|call| call.subscriber == subscriber).map(|call| call.at).collect()
    }

    fn builder(&self, each: Each) -> Builder {
        let server = self.clone();
        let builder = Catga::builder().host(self.host.clone());
        match each {
            Each::Cluster => builder.service(|_| OnCluster(server)),
            _ => builder.service(|_| OnEachNode(server)),
        }
    }

    fn assert_one_pause_and_two_calls(&self) {
        for (subscriber, _) in SUBSCRIBERS {
            let times = self.times_of(subscriber);
            assert_eq!(times.len(), 2, "{subscriber}: {times:?}");
            let pause = times[1] - times[0];
            assert!(pause.abs_diff(PAUSE) < Duration::from_secs(5), "{subscriber}: {pause:?}");
        }
    }
}

macro_rules! subscribers {
    ($service:ident, $each:tt) => {
        struct $service(MailServer);

        #[service]
        impl $service {
            #[subscriber(name = "anyhow", each = $each, from = "start")]
            async fn anyhow(&self, _: &Placed, delivery: &Delivery) -> anyhow::Result<()> {
                self.0.send(delivery).context(CONTEXT)
            }

            #[subscriber(name = "source", each = $each, from = "start")]
            async fn source(&self, _: &Placed, delivery: &Delivery) -> Result<(), MailError> {
                self.0.send(delivery).map_err(MailError::Source)
            }

            #[subscriber(name = "printed-source", each = $each, from = "start")]
            async fn printed(&self, _: &Placed, delivery: &Delivery) -> Result<(), MailError> {
                Ok(self.0.send(delivery)?)
            }

            #[subscriber(name = "transparent", each = $each, from = "start")]
            async fn transparent(&self, _: &Placed, delivery: &Delivery) -> Result<(), MailError> {
                self.0.send(delivery).map_err(MailError::Transparent)
            }

            #[subscriber(name = "transparent-in-context", each = $each, from = "start")]
            async fn nested(&self, _: &Placed, delivery: &Delivery) -> anyhow::Result<()> {
                self.0.send(delivery).map_err(MailError::Transparent).context(CONTEXT)
            }

            #[subscriber(name = "boxed", each = $each, from = "start")]
            async fn boxed(&self, _: &Placed, delivery: &Delivery) -> Result<(), Box<dyn Error>> {
                Ok(self.0.send(delivery).map_err(MailError::Source)?)
            }

            #[subscriber(name = "failure", each = $each, from = "start")]
            async fn failure(&self, _: &Placed, delivery: &Delivery) -> anyhow::Result<()> {
                let answer: Answer<()> = self.0.send(delivery).map_err(Failure::Fault);
                answer.context(CONTEXT)
            }

            #[subscriber(name = "outside", each = $each, from = "start")]
            async fn outside(
                &self,
                _: &Placed,
                delivery: &Delivery,
            ) -> Result<(), OutsideError<anyhow::Error>> {
                self.0.send(delivery).context(CONTEXT).map_err(OutsideError::Failed)
            }

            #[subscriber(name = "from-error", each = $each, from = "start")]
            async fn converted(&self, _: &Placed, delivery: &Delivery) -> Result<(), Fault> {
                self.0.send(delivery).context(CONTEXT).map_err(Fault::from_error)
            }

            #[subscriber(name = "string", each = $each, from = "start")]
            async fn string(&self, _: &Placed, delivery: &Delivery) -> Result<(), String> {
                self.0.send(delivery).map_err(|fault| fault.to_string())
            }
        }
    };
}

subscribers!(OnCluster, "cluster");
subscribers!(OnEachNode, "node");

fn busy_and_then_no_mailbox(call: usize) -> Result<(), Fault> {
    Err(match call {
        1 => Fault::internal("too many mails").with_retry_after(PAUSE),
        _ => Fault::invalid("no such mailbox"),
    })
}

async fn place_order(builder: Builder) -> Node {
    let node = builder.start().await.expect("it starts");
    node.publish(Placed { order: 1 }).await.expect("it is recorded");
    node
}

async fn assert_dead_letters_name_the_cause(node: &Node) {
    for (subscriber, text) in SUBSCRIBERS {
        let letters = node.letters().with_source(subscriber).all().await.expect("they are listed");
        let errors: Vec<_> = letters.iter().map(|letter| letter.error.as_str()).collect();
        assert_eq!(errors, [text], "{subscriber}");
    }
}

#[test]
fn a_subscriber_of_the_cluster_waits_and_then_makes_a_dead_letter() {
    run(1, async |host| {
        let server = MailServer::new(&host, busy_and_then_no_mailbox);
        let node = place_order(server.builder(Each::Cluster)).await;
        host.sleep(2 * PAUSE).await;
        server.assert_one_pause_and_two_calls();
        assert_dead_letters_name_the_cause(&node).await;
    });
}

#[test]
fn a_subscriber_of_each_node_waits_and_then_pauses() {
    run(2, async |host| {
        let server = MailServer::new(&host, busy_and_then_no_mailbox);
        let node = place_order(server.builder(Each::Node)).await;
        host.sleep(2 * PAUSE).await;
        server.assert_one_pause_and_two_calls();
        let statuses = node.subscribers();
        for (subscriber, text) in SUBSCRIBERS {
            let status = statuses.iter().find(|status| status.name == subscriber);
            let state = format!("{:?}", status.expect("it is listed").state);
            assert!(state.starts_with("Paused") && state.contains(text), "{subscriber}: {state}");
        }
    });
}

#[test]
fn an_outage_uses_up_no_attempts() {
    for each in [Each::Cluster, Each::Node] {
        run(3, async |host| {
            let server = MailServer::new(&host, |call| match call {
                ..30 => Err(Fault::new(FaultCode::LogUnavailable, "no quorum")),
                _ => Ok(()),
            });
            let _node = place_order(server.builder(each)).await;
            host.sleep(PAUSE).await;
            for (subscriber, _) in SUBSCRIBERS {
                assert_eq!(server.times_of(subscriber).len(), 30, "{subscriber}, {each:?}");
            }
        });
    }
}

#[test]
fn a_fault_that_is_only_quoted_is_an_ordinary_failure() {
    run(4, async |host| {
        let server = MailServer::new(&host, |_| Err(Fault::internal(WITH_CONTEXT)));
        let _node = place_order(server.builder(Each::Cluster)).await;
        host.sleep(PAUSE).await;
        for (subscriber, _) in SUBSCRIBERS {
            assert_eq!(server.times_of(subscriber).len(), 10, "{subscriber}");
        }
    });
}

#[test]
fn a_context_that_is_spelt_like_a_fault_code_is_an_ordinary_failure() {
    struct Printer;

    #[service]
    impl Printer {
        #[subscriber(name = "printer", each = "cluster", from = "start")]
        async fn print(&self, _: &Placed) -> anyhow::Result<()> {
            Err(anyhow::anyhow!("no paper").context("starting"))
        }
    }

    run(8, async |host| {
        let node = place_order(Catga::builder().host(host.clone()).service(|_| Printer)).await;
        host.sleep(PAUSE).await;
        let letters = node.letters().with_source("printer").all().await.unwrap();
        assert_eq!(letters.len(), 1, "an outage would be retried for ever");
        assert_eq!(letters[0].error, "starting: no paper");
    });
}

#[test]
fn the_wait_survives_a_restart_with_encrypted_errors() {
    run(5, async |host| {
        let server = MailServer::new(&host, busy_and_then_no_mailbox);
        let keys = || RootKeys::parse(&"7".repeat(64)).expect("a key");
        let builder = || server.builder(Each::Cluster).personal_data(keys()).data_dir("/data");
        let node = builder().start().await.expect("it starts");
        node.publish(Placed { order: 1 }).await.expect("it is recorded");
        host.sleep(PAUSE / 2).await;
        node.shutdown().await;

        let node = builder().start().await.expect("it starts again");
        host.sleep(PAUSE).await;
        server.assert_one_pause_and_two_calls();
        assert_dead_letters_name_the_cause(&node).await;
    });
}

#[test]
fn the_wait_survives_a_change_of_the_owner() {
    run(6, async |host| {
        let server = MailServer::new(&host, busy_and_then_no_mailbox);
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| server.builder(Each::Cluster)).await;
        nodes[0].publish(Placed { order: 1 }).await.expect("it is recorded");
        host.sleep(PAUSE / 2).await;

        cluster.log().elect(Some(1));
        host.sleep(PAUSE).await;
        server.assert_one_pause_and_two_calls();
        assert_dead_letters_name_the_cause(&nodes[1]).await;
    });
}

#[test]
fn a_subscriber_that_is_written_by_hand_can_keep_the_causes() {
    let error = || MailError::Source(Fault::invalid("no such mailbox"));
    assert_eq!(SubscriberError::new(error()).reason(), CONTEXT);
    assert_eq!(SubscriberError::from_error(error()).reason(), WITH_CONTEXT);
}
