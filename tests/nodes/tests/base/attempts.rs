//! When background work is attempted, and how often.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::prelude::*;
use catga::{Fault, FaultCode, Node, Schedule, Timestamp};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "mail.written", stream = Mail, key = id)]
struct Written {
    id: u32,
}

#[derive(Clone, Default)]
struct Mail;

#[aggregate(name = "mail")]
impl Mail {
    fn written(&mut self, _: &Written) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.write")]
struct Write {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.post")]
struct Post {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.track")]
struct Track {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.sort")]
struct Sort {
    seconds: u64,
}

#[derive(Clone)]
struct Office {
    host: Arc<VirtualHost>,
    attempts: Arc<Mutex<Vec<&'static str>>>,
    /// The node that the next delivery with `each = "node"` calls.
    node: Arc<Mutex<Option<Node>>>,
}

impl Office {
    async fn start(host: Arc<VirtualHost>, schedule: Option<(&'static str, u64)>) -> (Self, Node) {
        let office = Self { host: host.clone(), attempts: Arc::default(), node: Arc::default() };
        let service = office.clone();
        let mut builder = Catga::builder().host(host).service(move |_| service);
        if let Some((cron, seconds)) = schedule {
            builder = builder.schedule_with(Schedule::new("sort", cron, move |_| Sort { seconds }));
        }
        (office, builder.start().await.expect("starts"))
    }

    async fn pass(&self, seconds: u64) {
        self.host.sleep(Duration::from_secs(seconds)).await;
    }

    fn note(&self, work: &'static str) {
        self.attempts.lock().expect("no panic").push(work);
    }

    fn count(&self, work: &str) -> usize {
        self.attempts.lock().expect("no panic").iter().filter(|it| **it == work).count()
    }

    fn busy(&self, work: &'static str) -> Result<(), Fault> {
        self.note(work);
        let fault = Fault::new(FaultCode::DependencyUnavailable, "a long response ".repeat(300));
        Err(fault.with_retry_after(Duration::from_secs(600)))
    }
}

#[service]
impl Office {
    async fn write(&self, _: Write, tx: &mut Tx) -> Answer<()> {
        tx.append(Written { id: 1 });
        tx.send(Post {});
        tx.send(Track {});
        Ok(())
    }

    async fn post(&self, _: Post) -> Answer<()> {
        Ok(self.busy("send")?)
    }

    async fn track(&self, _: Track, saga: &Saga) -> Answer<()> {
        saga.run("track", || async { Ok(self.busy("step")?) }).await
    }

    async fn sort(&self, sort: Sort, _tx: &mut Tx) -> Answer<()> {
        self.pass(sort.seconds).await;
        self.note("sort");
        Ok(())
    }

    #[subscriber(name = "cluster", each = "cluster", from = "start")]
    async fn once(&self, _: &Written) -> Result<(), Fault> {
        self.busy("cluster")
    }

    #[subscriber(name = "node", each = "node", from = "start")]
    async fn on_each(&self, _: &Written) -> Result<(), Fault> {
        let Some(node) = self.node.lock().expect("no panic").take() else {
            return self.busy("node");
        };
        self.pass(5).await;
        node.send(Sort { seconds: 0 }).await.map_err(Failure::into_fault)
    }
}

#[test]
fn work_waits_as_long_as_a_fault_asks_and_the_health_says_so() {
    run(1, async |host| {
        let (office, node) = Office::start(host, None).await;
        node.send(Write {}).await.expect("written");
        for attempts in 1..=3 {
            office.pass(590).await;
            assert_eq!(
                ["cluster", "node", "send", "step"].map(|it| office.count(it)),
                [attempts; 4]
            );
            let reasons = node.health().degraded.concat();
            for work in ["`cluster`", "`node`", "sends that", "a step that"] {
                assert!(reasons.contains(work), "{work}: {reasons}");
            }
        }
    });
}

#[test]
fn a_node_subscriber_can_call_its_node_during_a_shutdown() {
    run(1, async |host| {
        let (office, node) = Office::start(host, None).await;
        *office.node.lock().expect("no panic") = Some(node.clone());
        node.send(Write {}).await.expect("written");
        office.pass(1).await;
        assert!(node.shutdown().await);
        assert_eq!(office.count("sort"), 1);
    });
}

#[test]
fn a_slow_transaction_of_a_job_names_its_limit() {
    run(1, async |host| {
        let (office, node) = Office::start(host, Some(("* * * * *", 60))).await;
        office.pass(900).await;
        assert!(node.health().degraded.concat().contains("`limits.deadline`"));
    });
}

#[test]
fn a_range_with_a_step_runs_once_when_the_clocks_change() {
    for night in ["2027-03-27T23:00Z", "2027-10-30T23:00Z"] {
        run(1, async |host| {
            host.set_wall(night.parse::<Timestamp>().expect("a time"));
            let (office, _node) =
                Office::start(host, Some(("0 2-14/12 * * * Europe/Berlin", 0))).await;
            office.pass(3 * 3600).await;
            assert_eq!(office.count("sort"), 1, "{night}");
        });
    }
}
