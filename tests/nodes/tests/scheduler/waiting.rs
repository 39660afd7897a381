//! Jobs and steps behind a circuit breaker or a rate limit, and the limit of running steps.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use catga::admin::Pausable;
use catga::prelude::*;
use catga::resilience::{Rate, Retry};
use catga::{Builder, DataDir, FaultCode, Limits, NodeHandle};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::office::{HOUR, MINUTE, SECOND, join_all, with_rare_heartbeats};
use catga_tests::{TestCluster, copy_dir, leader};

/// What a job or a step calls.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Via {
    Nothing,
    /// It has a breaker, and is down at first.
    Mail,
    /// It allows 30 calls a minute.
    Sms,
    /// It takes a second.
    Pool,
}

#[derive(Clone, Copy, Command, Serialize, Deserialize)]
#[command(name = "notify")]
struct Notify(Via, u32);

/// A saga with so many parallel steps, which are numbered from `first`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "campaign")]
struct Campaign {
    via: Via,
    first: u32,
    steps: u32,
    within_s: u64,
}

/// A saga whose step calls the same saga, so many levels deep.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "nest")]
struct Nest(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "stage")]
struct Stage {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "alarm.raised", stream = Alarm, key = number)]
struct Raised {
    number: u32,
}

#[derive(Clone, Default)]
struct Alarm;

#[aggregate(name = "alarm")]
impl Alarm {
    fn raised(&mut self, _event: &Raised) {}
}

type Staging = Box<dyn Fn(&mut Tx) + Send>;

#[derive(Default)]
struct State {
    is_mail_up: bool,
    done: Vec<u32>,
    in_pool: usize,
    in_pool_max: usize,
    staging: Option<Staging>,
}

#[derive(Clone)]
struct World {
    host: Arc<VirtualHost>,
    state: Arc<Mutex<State>>,
}

impl World {
    fn new(host: &Arc<VirtualHost>) -> Self {
        Self { host: host.clone(), state: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test has panicked")
    }

    fn done(&self) -> Vec<u32> {
        self.state().done.clone()
    }

    fn sorted(&self) -> Vec<u32> {
        let mut done = self.done();
        done.sort_unstable();
        done
    }

    fn deliver(&self, via: Via, number: u32) -> std::io::Result<()> {
        let mut state = self.state();
        if via == Via::Mail && !state.is_mail_up {
            return Err(std::io::ErrorKind::ConnectionRefused.into());
        }
        state.done.push(number);
        Ok(())
    }

    fn enter_pool(&self) {
        let mut state = self.state();
        state.in_pool += 1;
        state.in_pool_max = state.in_pool_max.max(state.in_pool);
    }

    fn builder(&self) -> Builder {
        let world = self.clone();
        Catga::builder().service(move |wiring| Notifier {
            world,
            node: wiring.node_handle(),
            mail: wiring.outside("mail").breaker(|_: &std::io::Error| true),
            sms: wiring.outside("sms").rate(Rate::per_minute(30).burst(1)),
        })
    }

    async fn start(&self, steps_running: usize) -> Node {
        let mut limits = Limits::default();
        limits.steps_running = steps_running;
        let builder = self.builder().host(self.host.clone()).limits(limits);
        Box::pin(builder.start()).await.expect("it starts")
    }

    async fn stage(&self, node: &Node, staging: impl Fn(&mut Tx) + Send + 'static) {
        self.state().staging = Some(Box::new(staging));
        node.send(Stage {}).await.expect("it is recorded");
    }

    /// Sends one job for each number, which is also its name.
    async fn send(&self, node: &Node, via: Via, numbers: std::ops::Range<u32>) {
        let staging = move |tx: &mut Tx| {
            for number in numbers.clone() {
                tx.send(Notify(via, number)).named(&number.to_string());
            }
        };
        self.stage(node, staging).await;
    }

    /// The number of transactions that `time` adds.
    async fn transactions_in(&self, node: &Node, time: Duration) -> u64 {
        let before = node.position().offset.0;
        self.host.sleep(time).await;
        node.position().offset.0 - before
    }

    /// Ends the outage, and waits for the next probe.
    async fn recover(&self) {
        self.state().is_mail_up = true;
        self.host.sleep(65 * SECOND).await;
    }
}

struct Notifier {
    world: World,
    node: NodeHandle,
    mail: Outside<std::io::Error>,
    sms: Outside<std::io::Error>,
}

impl Notifier {
    async fn call(&self, via: Via, number: u32) -> Answer<()> {
        let deliver = || std::future::ready(self.world.deliver(via, number));
        match via {
            Via::Mail => return Ok(self.mail.call(deliver).await?),
            Via::Sms => return Ok(self.sms.call(deliver).await?),
            Via::Pool => {
                self.world.enter_pool();
                self.world.host.sleep(SECOND).await;
                self.world.state().in_pool -= 1;
            }
            Via::Nothing => {}
        }
        self.world.state().done.push(number);
        Ok(())
    }

    async fn call_nest(&self, depth: u32) -> Answer<()> {
        if depth == 0 {
            return self.call(Via::Nothing, 0).await;
        }
        let node = self.node.get()?;
        node.send(Nest(depth - 1)).await
    }
}

#[service]
impl Notifier {
    async fn stage(&self, _cmd: Stage, tx: &mut Tx) -> Answer<()> {
        self.world.state().staging.as_ref().expect("it is set")(tx);
        Ok(())
    }

    async fn notify(&self, cmd: Notify) -> Answer<()> {
        self.call(cmd.0, cmd.1).await
    }

    async fn campaign(&self, cmd: Campaign, saga: &Saga) -> Answer<()> {
        let mut steps = Vec::new();
        for number in cmd.first..cmd.first + cmd.steps {
            let step = saga.send(Notify(cmd.via, number)).within(Duration::from_secs(cmd.within_s));
            steps.push(step);
        }
        join_all(steps).await.into_iter().collect()
    }

    async fn nest(&self, cmd: Nest, saga: &Saga) -> Answer<()> {
        let depth = cmd.0;
        saga.run("call", move || self.call_nest(depth)).await
    }

    #[subscriber(name = "alarms", each = "cluster", from = "start")]
    async fn raised(&self, event: &Raised) -> Result<(), Fault> {
        self.call(Via::Sms, event.number).await.map_err(Failure::into_fault)
    }
}

/// Sends `count` sagas with three steps each.
fn campaigns(via: Via, count: u32, within_s: u64) -> impl Fn(&mut Tx) + Send + 'static {
    move |tx: &mut Tx| {
        for number in 0..count {
            tx.send(Campaign { via, first: 3 * number, steps: 3, within_s });
        }
    }
}

#[test]
fn jobs_and_steps_behind_an_open_breaker_record_nothing_and_hold_up_no_others() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(2).await;
        world.stage(&node, campaigns(Via::Mail, 10, 86_400)).await;
        world.send(&node, Via::Mail, 30..330).await;
        host.sleep(MINUTE).await;
        let transactions = world.transactions_in(&node, 30 * MINUTE).await;
        assert!(transactions < 5, "{transactions}");

        world.send(&node, Via::Nothing, 330..331).await;
        world.send(&node, Via::Sms, 331..332).await;
        host.sleep(SECOND).await;
        assert_eq!(world.sorted(), [330, 331]);
        world.recover().await;
        assert_eq!(world.sorted(), Vec::from_iter(0..332));
    });
}

#[test]
fn own_retries_expiries_and_time_limits_end_the_wait_at_a_breaker() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(256).await;
        world.send(&node, Via::Mail, 10..20).await;
        let staging = |tx: &mut Tx| {
            tx.send(Notify(Via::Mail, 1)).named("own").retry(Retry::fixed(2, SECOND));
            tx.send(Notify(Via::Mail, 2)).named("expires").expires_after(2 * MINUTE);
        };
        world.stage(&node, staging).await;
        let campaign = Campaign { via: Via::Mail, first: 3, steps: 2, within_s: 200 };
        let began = host.now();
        let failure = node.send(campaign).deadline(5 * MINUTE).await.expect_err("it times out");
        assert_eq!(failure.into_fault().code(), FaultCode::SagaFailed);
        assert_eq!(host.now().saturating_sub(began).as_secs(), 200);

        let own = node.sends().get("own").await.expect("it is a dead letter");
        assert_eq!((own.attempts, own.due), (2, None));
        let gone = node.sends().get("expires").await.expect_err("it has expired");
        assert_eq!(gone.code(), FaultCode::NotFound);
        world.recover().await;
        assert_eq!(world.sorted(), Vec::from_iter(10..20));
    });
}

#[test]
fn a_parked_job_is_not_running_and_can_be_run_discarded_and_replaced() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(256).await;
        for number in 0..10 {
            world.send(&node, Via::Sms, number..number + 1).await;
            host.sleep(SECOND / 50).await;
        }
        assert!(!node.sends().get("5").await.expect("it waits").running);
        node.sends().run_now("8", None).await.expect("it is next");
        node.sends().discard_idle("2", None).await.expect("it is parked");
        world.stage(&node, |tx: &mut Tx| _ = tx.send(Notify(Via::Sms, 33)).named("3")).await;

        // The discarded and the replaced job waste no token.
        host.sleep(17 * SECOND).await;
        assert_eq!(world.done(), [0, 8, 1, 4, 5, 6, 7, 9, 33]);
    });
}

#[test]
fn a_new_leader_parks_the_jobs_again_and_runs_each_once() {
    run(1, async |host| {
        let world = World::new(&host);
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all_with(|_| world.builder(), with_rare_heartbeats).await;
        host.sleep(5 * SECOND).await;
        let first_leader = leader(&nodes);
        let survivor = &nodes[(first_leader + 1) % 3];
        world.send(survivor, Via::Mail, 0..40).await;
        host.sleep(10 * SECOND).await;

        cluster.kill(first_leader).await;
        assert!(world.transactions_in(survivor, 3 * MINUTE).await < 30);
        world.recover().await;
        assert_eq!(world.sorted(), Vec::from_iter(0..40));
    });
}

#[test]
fn urgent_jobs_go_first_at_a_rate_and_leave_each_fifth_call_to_others() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(256).await;
        world.send(&node, Via::Sms, 0..20).await;
        host.sleep(SECOND / 10).await;
        let staging = |tx: &mut Tx| {
            for number in 100..112 {
                tx.send(Notify(Via::Sms, number)).urgent();
            }
        };
        world.stage(&node, staging).await;

        // Each call costs the one transaction that ends its job.
        assert_eq!(world.transactions_in(&node, 21 * SECOND).await, 10);
        let kinds: String =
            world.done().iter().map(|number| if *number < 100 { '.' } else { 'U' }).collect();
        assert_eq!(kinds, ".UUUU.UUUU.");
        host.sleep(MINUTE).await;
        assert_eq!(world.done().len(), 32);
    });
}

#[test]
fn steps_jobs_and_a_subscriber_share_a_rate() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(256).await;
        world.stage(&node, campaigns(Via::Sms, 4, 3600)).await;
        world.send(&node, Via::Sms, 12..40).await;
        host.sleep(SECOND / 10).await;
        for number in 40..43 {
            node.publish(Raised { number }).await.expect("it is recorded");
        }
        host.sleep(21 * SECOND).await;
        let done = world.sorted();
        assert_eq!(done.len(), 11);
        assert!(done[0] < 12 && done.ends_with(&[40, 41, 42]), "{done:?}");
        host.sleep(70 * SECOND).await;
        assert_eq!(world.sorted(), Vec::from_iter(0..43));
    });
}

#[test]
fn a_backlog_of_sagas_runs_256_steps_at_once_and_their_wait_uses_no_time_limit() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(Limits::default().steps_running).await;
        world.stage(&node, campaigns(Via::Pool, 200, 2)).await;
        host.sleep(4 * SECOND).await;
        assert_eq!(world.state().in_pool_max, 256);
        assert_eq!(world.sorted(), Vec::from_iter(0..600));
    });
}

#[test]
fn steps_that_wait_for_sagas_leave_their_slots_to_them() {
    run(1, async |host| {
        let world = World::new(&host);
        let node = world.start(1).await;
        let staging = |tx: &mut Tx| {
            for _ in 0..5 {
                tx.send(Nest(3));
            }
        };
        world.stage(&node, staging).await;
        host.sleep(SECOND).await;
        assert_eq!(world.done(), [0; 5]);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "remind")]
struct Remind {}

struct Reminders;

#[service]
impl Reminders {
    async fn stage(&self, _cmd: Stage, tx: &mut Tx) -> Answer<()> {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set");
        tx.send(Remind {}).named(&now.as_millis().to_string());
        Ok(())
    }

    async fn remind(&self, _cmd: Remind) -> Answer<()> {
        Ok(())
    }
}

async fn start_in(dir: &Path) -> Node {
    let builder = Catga::builder().name("golden").service(|_| Reminders);
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts")
}

/// The paused job is named after the time at which it was sent. `GOLDEN_OVERDUE_JOB=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_job_keeps_the_time_at_which_it_became_due() {
    if let Some(dir) = std::env::var_os("GOLDEN_OVERDUE_JOB") {
        let node = start_in(dir.as_ref()).await;
        node.pauses().pause(Pausable::Sends, "remind", "ann", "").await.expect("paused");
        node.send(Stage {}).await.expect("it is recorded");
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/overdue-job"), dir.path());
    let node = start_in(dir.path()).await;
    let job = node.sends().list("", 1).await.expect("listed").items.remove(0);
    let sent_ms: u64 = job.name.parse().expect("a time");
    let due_ms = job.due.expect("it is due").as_millis();
    assert!(due_ms.abs_diff(sent_ms) < 2000, "{due_ms} against {sent_ms}");
    node.shutdown().await;
}

#[test]
fn a_backlog_has_the_jobs_that_wait_for_a_retry_and_keeps_its_age_across_a_restart() {
    use catga_tests::office::{Function, TestApp, function, ok, tell};

    run(1, async |host| {
        let mut app = TestApp::start(&host, function!(|_, _, _| ok(""))).await;
        app.partner.fail_only(&["fails"]);
        let sent = app.transact(|tx| _ = tx.send(tell("fails")).retry(Retry::fixed(3, 9 * HOUR)));
        sent.await.expect("it is recorded");
        app.pass(MINUTE).await;
        app.power_cut().await;
        app.pass(HOUR).await;
        app.restart().await;
        app.pass(MINUTE).await;

        let text = app.node().metrics_text();
        let metric = |name: &str| -> Option<u64> {
            let series = format!("catga_send_backlog{name}{{command=\"tell\"}}");
            text.lines().find_map(|line| line.strip_prefix(&series)?.trim().parse().ok())
        };
        assert_eq!(metric(""), Some(1));
        assert!(metric("_age_seconds") >= Some(3719), "{:?}", metric("_age_seconds"));
    });
}
