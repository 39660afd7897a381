//! An operator pauses, resumes and runs schedules, subscribers and sends.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use catga::admin::Pausable::{self, Schedule, Sends, Subscriber};
use catga::bridges::{Inbox, MemoryBroker, Outbox};
use catga::prelude::*;
use catga::{Builder, DataDir, FaultCode, Limits, Missed};
use catga_testkit::{VirtualHost, Wait, run};
use catga_tests::{TestCluster, copy_dir, ms};
use parking_lot::Mutex;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

/// The mail of this order takes a minute.
const SLOW: u64 = 99;

const MAILERS: [(Pausable, &str); 4] =
    [(Sends, "mail"), (Subscriber, "one"), (Subscriber, "many"), (Subscriber, "each")];

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order")]
struct Order(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "remind")]
struct Remind(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail")]
struct Mail(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "import")]
struct Import(Vec<u64>);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ordered", stream = Ordering, key = id)]
struct Ordered {
    id: u64,
}

#[derive(Clone, Default)]
struct Ordering;

#[aggregate(name = "ordering")]
impl Ordering {
    fn ordered(&mut self, _: &Ordered) {}
}

/// The mailer, the order and the success of an attempt that has begun.
type Attempt = (&'static str, u64, bool);

#[derive(Clone, Default)]
struct Post {
    is_down: Arc<AtomicBool>,
    attempts: Arc<Mutex<Vec<Attempt>>>,
}

#[service]
impl Post {
    async fn order(&self, Order(id): Order, tx: &mut Tx) -> Answer<()> {
        tx.append(Ordered { id });
        let send = tx.send(Mail(id));
        if id % 2 == 0 {
            send.concurrency("even", 1);
        }
        Ok(())
    }

    async fn import(&self, Import(ids): Import, tx: &mut Tx) -> Answer<()> {
        for id in ids {
            tx.append(Ordered { id });
        }
        Ok(())
    }

    async fn remind(&self, Remind(id): Remind, tx: &mut Tx) -> Answer<()> {
        tx.send(Mail(id)).named("reminder").after(MINUTE);
        Ok(())
    }

    async fn mail(&self, Mail(id): Mail) -> Answer<()> {
        Ok(self.attempt("mail", id).await?)
    }

    #[subscriber(name = "one", each = "cluster", from = "now")]
    async fn one(&self, event: &Ordered) -> Result<(), Fault> {
        self.attempt("one", event.id).await
    }

    #[subscriber(name = "many", each = "cluster", from = "now", concurrency = 2)]
    async fn many(&self, event: &Ordered) -> Result<(), Fault> {
        self.attempt("many", event.id).await
    }

    #[subscriber(name = "each", each = "node", from = "now")]
    async fn each(&self, event: &Ordered) -> Result<(), Fault> {
        self.attempt("each", event.id).await
    }
}

impl Post {
    fn builder(&self) -> Builder {
        let (post, mut limits) = (self.clone(), Limits::default());
        (limits.retry_period, limits.stall_wait) = (5 * MINUTE, MINUTE);
        (limits.sends_running, limits.delivery_attempts) = (2, 30);
        limits.attempt_timeout = 3 * MINUTE;
        Catga::builder().limits(limits).service(|_| post)
    }

    async fn attempt(&self, mailer: &'static str, id: u64) -> Result<(), Fault> {
        let is_up = !self.is_down.load(Relaxed);
        self.attempts.lock().push((mailer, id, is_up));
        sleep(if id == SLOW { MINUTE } else { ms(100) }).await;
        is_up.then_some(()).ok_or_else(|| Fault::internal("the mail server is down"))
    }

    fn begun(&self) -> usize {
        self.attempts.lock().len()
    }

    fn sent(&self, mailer: &str) -> Vec<u64> {
        let attempts = self.attempts.lock();
        let mut sent: Vec<_> =
            attempts.iter().filter(|it| it.0 == mailer && it.2).map(|it| it.1).collect();
        sent.sort_unstable();
        sent
    }
}

fn cluster(host: &Arc<VirtualHost>) -> TestCluster {
    TestCluster::in_memory(host)
}

async fn pause(node: &Node, work: &[(Pausable, &str)]) {
    for &(kind, name) in work {
        node.pauses().pause(kind, name, "ann", "an outage").await.expect("paused");
    }
}

async fn resume(node: &Node, work: &[(Pausable, &str)]) {
    for &(kind, name) in work {
        assert!(node.pauses().resume(kind, name).await.expect("resumed"));
    }
}

fn findings(nodes: &[Node]) -> Vec<&'static str> {
    nodes.iter().flat_map(|it| it.health().findings).map(|it| it.code).collect()
}

#[test]
fn a_pause_stops_a_backlog_outlasts_an_election_and_loses_nothing() {
    run(1, async |host| {
        let (cluster, post) = (cluster(&host), Post::default());
        let nodes = cluster.start_all(|_| post.builder()).await;
        for id in 0..20 {
            nodes[0].send(Order(id)).await.expect("ordered");
        }
        sleep(ms(250)).await;
        pause(&nodes[1], &MAILERS).await;
        let begun = post.begun();
        assert!((1..20).contains(&post.sent("many").len()));
        sleep(2 * MINUTE).await;
        assert_eq!(findings(&nodes), ["work-paused"; 4]);
        cluster.log().elect(Some(2));
        nodes[0].send(Order(20)).await.expect("ordered");
        sleep(2 * MINUTE).await;
        assert_eq!((post.begun(), findings(&nodes)), (begun, vec!["work-paused"; 4]));
        resume(&nodes[0], &MAILERS).await;
        sleep(MINUTE).await;
        for mailer in ["mail", "one", "many"] {
            assert_eq!(post.sent(mailer), Vec::from_iter(0..21), "{mailer}");
        }
        assert_eq!((post.sent("each").len(), findings(&nodes)), (3 * 21, vec![]));
    });
}

#[test]
fn a_pause_ends_retries_and_uses_up_no_retry_period() {
    run(1, async |host| {
        let post = Post::default();
        let nodes @ [node] = &[post.builder().host(host).start().await.expect("starts")];
        post.is_down.store(true, Relaxed);
        node.send(Order(1)).await.expect("ordered");
        sleep(3 * MINUTE).await;
        pause(node, &MAILERS).await;
        let begun = post.begun();
        sleep(10 * MINUTE).await;
        assert_eq!((post.begun(), findings(nodes)), (begun, vec!["work-paused"; 4]));
        resume(node, &MAILERS).await;
        sleep(SECOND).await;
        assert_eq!(post.begun(), begun + 4);
        let send = node.sends().list("", 1).await.expect("listed").items.remove(0);
        assert!(send.due.is_some(), "{send:?}");
        post.is_down.store(false, Relaxed);
        for (kind, mailer) in MAILERS {
            assert!(post.sent(mailer).is_empty());
            let name = if kind == Sends { &*send.name } else { mailer };
            node.pauses().run_now(kind, name).await.expect("runs");
            sleep(ms(200)).await;
            assert_eq!(post.sent(mailer), [1], "{mailer}");
        }
    });
}

#[test]
fn a_failed_occurrence_waits_for_its_paused_schedule_and_keeps_its_retry_period() {
    run(1, async |host| {
        let post = Post::default();
        post.is_down.store(true, Relaxed);
        let news = catga::Schedule::new("news", "*/20 * * * *", |_| Mail(7));
        let builder = post.builder().schedule_with(news);
        let nodes @ [node] = &[builder.host(host).start().await.expect("starts")];
        Wait::secs(1300).every_ms(500).until("it is retried", || post.begun() > 5).await;
        pause(node, &[(Schedule, "news")]).await;
        let begun = post.begun();
        sleep(10 * MINUTE).await;
        let sends = node.sends().list("", 9).await.expect("listed").items;
        assert_eq!(Vec::from_iter(sends.iter().map(|it| it.running)), [false]);
        let during = (post.begun(), findings(nodes));
        resume(node, &[(Schedule, "news")]).await;
        sleep(SECOND).await;
        assert_eq!(post.begun(), begun + 1);
        post.is_down.store(false, Relaxed);
        sleep(3 * MINUTE).await;
        assert_eq!(post.sent("mail"), [7]);
        assert_eq!(during, (begun, vec!["work-paused"]));
    });
}

#[test]
fn a_subscriber_retries_on_request_beside_a_slow_attempt() {
    run(1, async |host| {
        let post = Post::default();
        let node = post.builder().host(host).start().await.expect("starts");
        post.is_down.store(true, Relaxed);
        node.send(Order(1)).await.expect("ordered");
        sleep(3 * MINUTE).await;
        node.send(Order(SLOW)).await.expect("ordered");
        sleep(ms(200)).await;
        post.is_down.store(false, Relaxed);
        node.pauses().run_now(Subscriber, "many").await.expect("runs");
        sleep(ms(200)).await;
        assert_eq!(post.sent("many"), [1]);
    });
}

#[test]
fn a_pause_repeats_no_mail_that_has_overtaken_another_of_its_effect() {
    run(1, async |host| {
        let post = Post::default();
        let node = post.builder().host(host).start().await.expect("starts");
        node.send(Import(vec![SLOW, SLOW, 1, 2])).await.expect("imported");
        sleep(SECOND).await;
        pause(&node, &MAILERS).await;
        sleep(2 * MINUTE).await;
        assert_eq!(post.sent("many"), [1, 2, SLOW]);
        resume(&node, &MAILERS).await;
        sleep(2 * MINUTE).await;
        assert_eq!(post.sent("many"), [1, 2, SLOW, SLOW]);
    });
}

#[test]
fn a_schedule_keeps_the_occurrences_of_paused_sends_except_in_its_own_pause() {
    run(1, async |host| {
        let post = Post::default();
        let news = catga::Schedule::new("news", "* * * * *", |at| Mail(at.as_millis()));
        let node = post.builder().schedule_with(news).host(host).start().await.expect("starts");
        Wait::secs(61).until("it fires", || post.begun() == 1).await;
        pause(&node, &[(Sends, "mail")]).await;
        sleep(4 * MINUTE + SECOND).await;
        resume(&node, &[(Sends, "mail")]).await;
        let both = [(Schedule, "news"), (Sends, "mail")];
        pause(&node, &both).await;
        sleep(4 * MINUTE).await;
        resume(&node, &both).await;
        sleep(5 * SECOND).await;
        let sent = post.sent("mail");
        let minutes = Vec::from_iter(sent.iter().map(|at| (at - sent[0]) / 60_000));
        assert_eq!(minutes, [0, 1, 2, 3, 4, 8]);
    });
}

#[test]
fn a_waiting_send_runs_early_and_once_unless_it_is_paused() {
    run(1, async |host| {
        let post = Post::default();
        let node = post.builder().host(host).start().await.expect("starts");
        node.send(Remind(1)).await.expect("sent");
        pause(&node, &[(Sends, "mail")]).await;
        let run_now =
            async || node.pauses().run_now(Sends, "reminder").await.map_err(|it| it.code());
        assert_eq!(run_now().await, Err(FaultCode::WrongState));
        sleep(2 * MINUTE).await;
        node.sends().discard_idle("reminder", None).await.expect_err("the pause is too recent");
        sleep(2 * MINUTE).await;
        node.sends().discard_idle("reminder", None).await.expect("it cannot be running");
        resume(&node, &[(Sends, "mail")]).await;
        node.send(Remind(2)).await.expect("sent");
        assert_eq!((run_now().await, run_now().await), (Ok(()), Err(FaultCode::WrongState)));
        for time in [SECOND, 2 * MINUTE] {
            sleep(time).await;
            assert_eq!(post.sent("mail"), [2]);
        }
    });
}

#[test]
fn a_schedule_fires_an_extra_time_and_makes_up_for_a_pause_as_declared() {
    let cases = [
        (Missed::One, (Schedule, "news"), 1),
        (Missed::All, (Schedule, "news"), 5),
        (Missed::All, (Sends, "mail"), 5),
        (Missed::One, (Sends, "mail"), 5),
        (Missed::None, (Sends, "mail"), 2),
    ];
    for (missed, work, late) in cases {
        run(1, async |host| {
            let (cluster, post) = (cluster(&host), Post::default());
            let news = || catga::Schedule::new("news", "* * * * *", |at| Mail(at.as_millis()));
            let nodes =
                cluster.start_all(|_| post.builder().schedule_with(news().missed(missed))).await;
            cluster.wait_until("it fires", || post.begun() == 1).await;
            let next = async || nodes[1].schedules().await.expect("listed")[0].next;
            let before = next().await;
            nodes[1].pauses().run_now(Schedule, "news").await.expect("runs");
            sleep(SECOND).await;
            assert_eq!((post.begun(), next().await), (2, before));
            pause(&nodes[1], &[work]).await;
            sleep(5 * MINUTE).await;
            assert_eq!((post.begun(), findings(&nodes)), (2, vec!["work-paused"]));
            resume(&nodes[2], &[work]).await;
            sleep(5 * SECOND).await;
            assert_eq!(post.begun(), 2 + late);
        });
    }
}

#[test]
fn a_balanced_node_pauses_the_work_of_another_and_knows_its_names() {
    run(1, async |host| {
        let (cluster, post) = (cluster(&host), Post::default());
        let builder = |number| if number == 2 { post.builder() } else { Catga::builder() };
        let nodes = cluster.start_all(|number| builder(number).balanced()).await;
        let unknown =
            nodes[1].pauses().pause(Sends, "mails", "ann", "").await.expect_err("unknown");
        assert!(unknown.message().ends_with("mail, order, remind"), "{unknown}");
        pause(&nodes[1], &MAILERS).await;
        nodes[2].send(Order(1)).await.expect("ordered");
        sleep(5 * SECOND).await;
        assert_eq!(post.begun(), 0);
        resume(&nodes[0], &MAILERS).await;
        sleep(5 * SECOND).await;
        assert_eq!(post.begun(), 4);
    });
}

#[test]
fn paused_bridges_leave_their_messages_where_they_are() {
    run(1, async |host| {
        let (post, queue) = (Post::default(), MemoryBroker::new().queue("orders"));
        let builder = post.builder().publish(Outbox::new("out", queue.clone()).event::<Ordered>());
        let builder = builder.take(Inbox::new("in", queue.clone()).command::<Mail>());
        let nodes @ [node] = &[builder.host(host).start().await.expect("starts")];
        pause(node, &[(Subscriber, "out"), (Subscriber, "in")]).await;
        node.send(Order(1)).await.expect("ordered");
        for (waiting, bridge) in ["out", "in"].into_iter().enumerate() {
            sleep(2 * MINUTE).await;
            assert_eq!(
                (queue.messages().len(), findings(nodes)),
                (waiting, vec!["work-paused"; 2 - waiting])
            );
            resume(node, &[(Subscriber, bridge)]).await;
        }
        Wait::secs(5).until("it is taken", || queue.messages().is_empty()).await;
    });
}

struct Renamed;

#[service]
impl Renamed {
    #[subscriber(name = "new", past_name = "one", each = "cluster", from = "now")]
    async fn mail(&self, _: &Ordered) -> Result<(), Fault> {
        Ok(())
    }
}

#[test]
fn listing_the_pauses_writes_nothing() {
    run(1, async |host| {
        let cluster = cluster(&host);
        let builder = |number| match number {
            2 => Catga::builder().service(|_| Renamed),
            _ => Post::default().builder(),
        };
        let nodes = cluster.start_all(builder).await;
        pause(&nodes[0], &MAILERS).await;
        cluster.log().elect(Some(2));
        sleep(5 * SECOND).await;
        let entries = cluster.log().entries();
        nodes[2].pauses().list().await.expect("listed");
        sleep(ms(100)).await;
        assert_eq!(cluster.log().entries(), entries);
    });
}

#[test]
fn a_member_that_is_down_does_not_prevent_a_pause() {
    run(1, async |host| {
        let cluster = cluster(&host);
        let nodes = cluster.start_all(|_| Post::default().builder()).await;
        cluster.kill(2).await;
        pause(&nodes[0], &MAILERS).await;
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bounce")]
struct Bounce;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "trial")]
struct Trial;

/// Its saga first copies one directory to another, to capture the record of a saga that is being retried.
struct Broken(Option<(PathBuf, PathBuf)>);

#[service]
impl Broken {
    async fn bounce(&self, _: Bounce) -> Answer<()> {
        Err(Fault::invalid("no address").into())
    }

    async fn trial(&self, _: Trial, saga: &Saga) -> Answer<()> {
        saga.sleep(ms(1)).await;
        if let Some((from, to)) = &self.0 {
            copy_dir(from, to);
        }
        panic!("a bug")
    }
}

async fn start_in(dir: &Path, post: &Post, broken: Broken) -> Node {
    let builder = post.builder().service(|_| broken).name("golden");
    let builder = builder
        .schedule_with(catga::Schedule::new("news", "@yearly", |_| Mail(7)).missed(Missed::None))
        .schedule_with(catga::Schedule::new("bounce", "@yearly", |_| Bounce).missed(Missed::None));
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

/// Since when the saga is blocked, and the send is a dead letter.
async fn blocked_since(node: &Node) -> [Timestamp; 2] {
    let since = |code| node.health().findings.iter().find(|it| it.code == code).map(|it| it.since);
    let both = || ["sagas-paused", "sends-dead"].map(since);
    Wait::secs(30).until("both are reported", || !both().contains(&None)).await;
    both().map(|it| it.expect("reported"))
}

async fn write_golden(to: PathBuf) {
    let (post, dir) = (Post::default(), tempfile::tempdir().expect("a directory"));
    let node = start_in(dir.path(), &post, Broken(None)).await;
    node.pauses().run_now(Schedule, "bounce").await.expect("runs");
    node.send(Trial).key("ann").deadline(SECOND).await.expect_err("it is blocked");
    blocked_since(&node).await;
    pause(&node, &[(Sends, "order")]).await;
    resume(&node, &[(Sends, "order")]).await;
    post.is_down.store(true, Relaxed);
    node.pauses().run_now(Schedule, "news").await.expect("runs");
    while node.sends().list("", 9).await.expect("listed").items.len() < 2 {
        tokio::task::yield_now().await;
    }
    node.pauses().run_now(Schedule, "news").await.expect("it waits for the former");
    pause(&node, &MAILERS).await;
    node.send(Order(1)).await.expect("ordered");
    node.shutdown().await;
    let node = start_in(dir.path(), &post, Broken(Some((dir.path().into(), to)))).await;
    blocked_since(&node).await;
    node.shutdown().await;
}

/// `GOLDEN_PAUSES=DIR` writes such a directory.
#[tokio::test]
async fn stored_pauses_extra_runs_and_times_of_blocks_hold_after_a_restart() {
    if let Some(dir) = std::env::var_os("GOLDEN_PAUSES") {
        write_golden(dir.into()).await;
    }
    let (post, dir) = (Post::default(), tempfile::tempdir().expect("a directory"));
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/pauses"), dir.path());
    assert!(start_in(dir.path(), &post, Broken(None)).await.shutdown().await);
    let node = start_in(dir.path(), &post, Broken(None)).await;
    let all = node.pauses().list().await.expect("listed");
    assert_eq!(Vec::from_iter(all.iter().map(|it| (it.kind, &*it.name))), MAILERS);
    assert_eq!((&*all[0].by, &*all[0].reason), ("ann", "an outage"));
    assert_eq!(blocked_since(&node).await.map(|it| it <= all[0].since), [true; 2]);
    for work @ (kind, mailer) in MAILERS {
        assert!(post.sent(mailer).is_empty());
        resume(&node, &[work]).await;
        let expected: &[u64] = if kind == Sends { &[1, 7, 7] } else { &[1] };
        Wait::secs(30).until("it is mailed", || post.sent(mailer) == expected).await;
    }
    node.shutdown().await;
}
