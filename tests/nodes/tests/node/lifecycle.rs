//! Shutdown, panics and limits of a node.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga::errors::Outcome;
use catga::prelude::*;
use catga::status::NodeState;
use catga::{FaultCode, Limits, NodeHandle, Wiring};
use catga_tests::shop::*;
use catga_tests::{TestCluster, fault, wait_until};
use tokio::sync::Semaphore;

#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "trouble.make", reply = Vec<u8>)]
enum Trouble {
    Panic,
    LargeReply(usize),
    LargeCommand(Vec<u8>),
    Wait,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "trouble.plain", reply = ())]
struct PlainPanic;

struct Troubles {
    gate: Arc<Semaphore>,
}

#[service]
impl Troubles {
    async fn make(&self, cmd: Trouble, _tx: &mut Tx) -> Answer<Vec<u8>> {
        match cmd {
            Trouble::Panic => panic!("on purpose"),
            Trouble::LargeReply(size) => Ok(vec![200; size]),
            Trouble::LargeCommand(_) => Ok(Vec::new()),
            Trouble::Wait => {
                let _open = self.gate.acquire().await;
                Ok(Vec::new())
            }
        }
    }

    async fn plain(&self, _cmd: PlainPanic) -> Answer<()> {
        panic!("plainly")
    }
}

async fn start_with(limits: Limits) -> (Node, Arc<Semaphore>) {
    let gate = Arc::new(Semaphore::new(0));
    let troubles = Troubles { gate: gate.clone() };
    let builder = Catga::builder().limits(limits).service(|_| troubles);
    let node = builder.service(|n| Orders { book: n.projection() }).start().await;
    (node.expect("starts"), gate)
}

#[tokio::test]
async fn health_check_that_panics_is_a_finding() {
    let node = Catga::builder().start().await.expect("starts");
    node.register_check(|| panic!("a bug"));
    assert!(node.health().findings.iter().any(|it| it.code == "check-panicked"));
}

#[tokio::test]
async fn handler_panic_is_a_fault() {
    let (node, _) = start_with(Limits::default()).await;
    let durable = fault(node.send(Trouble::Panic).await);
    assert_eq!((durable.code(), durable.outcome()), (FaultCode::Panicked, Outcome::NotExecuted));
    assert!(durable.message().contains("on purpose"), "{durable}");
    let plain = fault(node.send(PlainPanic).await);
    // Without a transaction, the handler may have had side effects.
    assert_eq!((plain.code(), plain.outcome()), (FaultCode::Panicked, Outcome::Unknown));
    node.send(CreateOrder::for_customer("ann")).await.expect("created");
}

#[tokio::test]
async fn panicked_command_can_be_retried() {
    let (node, _) = start_with(Limits::default()).await;
    let before = node.position();
    for _ in 0..2 {
        assert_eq!(fault(node.send(Trouble::Panic).key("k").await).code(), FaultCode::Panicked);
    }
    assert_eq!(node.position(), before);
}

#[tokio::test]
async fn oversized_commands_and_answers_are_rejected() {
    let mut limits = Limits::default();
    (limits.command_bytes, limits.answer_bytes) = (1000, 2000);
    let (node, _) = start_with(limits).await;
    let before = node.position();
    let large = fault(node.send(Trouble::LargeCommand(vec![200; 1000])).await);
    assert_eq!(large.code(), FaultCode::CommandTooLarge);
    let large = fault(node.send(Trouble::LargeReply(2000)).await);
    assert_eq!(large.code(), FaultCode::AnswerTooLarge);
    assert_eq!(node.position(), before, "neither is recorded");
    node.send(Trouble::LargeReply(900)).await.expect("within the limits");
}

#[tokio::test(start_paused = true)]
async fn overloaded_node_rejects_after_a_bounded_wait() {
    let mut limits = Limits::default();
    limits.in_flight = 2;
    let (node, gate) = start_with(limits).await;
    let busy: Vec<_> = (0..2)
        .map(|_| {
            tokio::spawn({
                let node = node.clone();
                async move { node.send(Trouble::Wait).await }
            })
        })
        .collect();
    tokio::task::yield_now().await;
    let start = tokio::time::Instant::now();
    let refused = fault(node.send(CreateOrder::for_customer("ann")).await);
    assert_eq!(refused.code(), FaultCode::Overloaded);
    assert_eq!(start.elapsed().as_secs(), 1, "it waited its second");
    gate.add_permits(2);
    for call in busy {
        call.await.expect("no panic").expect("done");
    }
    node.send(CreateOrder::for_customer("ann")).await.expect("there is room again");
}

#[tokio::test(start_paused = true)]
async fn handler_past_its_deadline_has_no_effect() {
    let (node, _gate) = start_with(Limits::default()).await;
    let before = node.position();
    let late = fault(node.send(Trouble::Wait).deadline(Duration::from_millis(1)).await);
    assert_eq!(
        (late.code(), late.outcome()),
        (FaultCode::DeadlineBeforeStart, Outcome::NotExecuted)
    );
    assert_eq!(node.position(), before);
}

#[tokio::test(start_paused = true)]
async fn call_deadline_overrides_the_default() {
    let mut limits = Limits::default();
    limits.deadline = Duration::from_millis(70);
    let (node, gate) = start_with(limits).await;
    let start = tokio::time::Instant::now();
    let late = fault(node.send(Trouble::Wait).await);
    assert_eq!(late.code(), FaultCode::DeadlineBeforeStart);
    assert!((70..90).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
    gate.add_permits(1);
    let patient = node.send(Trouble::Wait).deadline(Duration::MAX);
    patient.await.expect("a deadline beyond all clocks is none");
}

#[tokio::test]
async fn number_of_keys_is_limited() {
    let mut limits = Limits::default();
    limits.keys = 2;
    let (node, _) = start_with(limits).await;
    let create = || node.send(CreateOrder::for_customer("ann"));
    for key in ["a", "b"] {
        create().key(key).await.expect("there is room");
    }
    let refused = fault(create().key("c").await);
    assert_eq!(refused.code(), FaultCode::KeysExhausted);
    create().key("a").await.expect("a key that is remembered is answered");
    create().await.expect("a command without a key needs no room");
}

#[tokio::test]
async fn conflicting_handler_stops_after_its_reruns() {
    let mut limits = Limits::default();
    limits.reruns = 3;
    let service = Loser { node: Arc::default(), runs: Arc::default() };
    let (own, runs) = (service.node.clone(), service.runs.clone());
    let builder = shop().limits(limits);
    let node = builder.service(|_| service).start().await.expect("starts");
    own.set(node.clone()).expect("set once");
    let id: OrderId = Uuid::from_u128(7).into();
    node.send(ImportOrder { id }).await.expect("imported");
    let lost = fault(node.send(Lose(id)).await);
    // The handler has recorded events outside of its transaction.
    assert_eq!((lost.code(), lost.outcome()), (FaultCode::Contention, Outcome::Unknown));
    assert_eq!(runs.load(Ordering::Relaxed), 1 + 3);
    // Breaks the reference cycle between the node and its service.
    node.shutdown().await;
}

/// Changes an order outside of its own transaction.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "trouble.lose", reply = ())]
struct Lose(OrderId);

struct Loser {
    node: Arc<OnceLock<Node>>,
    runs: Arc<AtomicU32>,
}

#[service]
impl Loser {
    async fn lose(&self, cmd: Lose, tx: &mut Tx) -> Answer<()> {
        let run = self.runs.fetch_add(1, Ordering::Relaxed);
        let order = tx.load::<Order>(&cmd.0).await?;
        let node = self.node.get().expect("set by the test");
        node.append([OrderCancelled { id: cmd.0 }]).key(run.to_string()).await?;
        if let Some(mut order) = order {
            order.emit(OrderCancelled { id: cmd.0 });
        }
        Ok(())
    }
}

#[tokio::test]
async fn shutdown_completes_current_calls_and_rejects_new_ones() {
    let (node, gate) = start_with(Limits::default()).await;
    let busy = tokio::spawn({
        let node = node.clone();
        async move { node.send(Trouble::Wait).await }
    });
    tokio::task::yield_now().await;
    let stopping = tokio::spawn({
        let node = node.clone();
        async move { node.shutdown().await }
    });
    wait_until("the node drains", || !node.is_running()).await;
    assert_eq!(node.cluster().status().state, NodeState::Draining);
    assert!(!node.health().ready);
    let refused = fault(node.send(CreateOrder::for_customer("ann")).await);
    assert_eq!(refused.code(), FaultCode::ShuttingDown);
    let refused = fault(node.ask(CountOrders { customer: "ann".into() }).await);
    assert_eq!(refused.code(), FaultCode::ShuttingDown);
    assert!(!stopping.is_finished());
    gate.add_permits(1);
    busy.await.expect("no panic").expect("it was let finish");
    assert!(stopping.await.expect("no panic"), "everything under way had finished");
    assert!(node.shutdown().await, "a second call returns at once");
}

#[tokio::test(start_paused = true)]
async fn shutdown_has_a_timeout() {
    let (node, _gate) = start_with(Limits::default()).await;
    let busy = tokio::spawn({
        let node = node.clone();
        async move { node.send(Trouble::Wait).deadline(Duration::from_secs(3600)).await }
    });
    tokio::task::yield_now().await;
    assert!(!node.shutdown().await, "something was still under way");
    busy.abort();
}

#[tokio::test]
async fn metrics_count_commands_by_outcome() {
    let (node, _) = start_with(Limits::default()).await;
    node.send(CreateOrder::for_customer("ann")).await.expect("created");
    let _ = node.send(CancelOrder { id: Uuid::nil().into() }).await;
    let _ = node.send(Trouble::Panic).await;
    let text = node.metrics_text();
    for line in [
        r#"catga_commands_total{message="order.create",outcome="done"} 1"#,
        r#"catga_commands_total{message="order.cancel",outcome="refused"} 1"#,
        r#"catga_commands_total{message="trouble.make",outcome="failed"} 1"#,
        r#"catga_projection_behind{name="orders"} 0"#,
    ] {
        assert!(text.lines().any(|found| found == line), "no {line} in\n{text}");
    }
}

struct Looks(NodeHandle);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "looks.who", reply = String)]
struct Who;

#[service]
impl Looks {
    async fn who(&self, _cmd: Who) -> Answer<String> {
        Ok(self.0.get()?.name().to_string())
    }
}

#[tokio::test]
async fn node_handle_does_not_keep_the_node_alive() {
    let (tell, told) = std::sync::mpsc::channel();
    let looks = move |n: &mut Wiring| {
        let own = n.node_handle();
        assert_eq!(own.get().expect_err("it is being built").code(), FaultCode::Starting);
        tell.send(own.clone()).expect("it is heard");
        Looks(own)
    };
    let node = Catga::builder().name("alone").service(looks).start().await.expect("it starts");
    assert_eq!(node.send(Who).await, Ok("alone".to_owned()));
    let own = told.recv().expect("it was built");
    node.shutdown().await;
    drop(node);
    wait_until("it is gone", || own.get().is_err()).await;
    assert_eq!(own.get().expect_err("it is gone").code(), FaultCode::ShuttingDown);
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "mail.due", stream = Mailbox, key = to)]
struct MailDue {
    to: String,
}

#[derive(Clone, Default)]
struct Mailbox;

#[aggregate(name = "mailbox")]
impl Mailbox {
    fn due(&mut self, _event: &MailDue) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.note")]
struct NoteMail;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.campaign")]
struct Campaign;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.announce")]
struct Announce;

struct Mailer {
    node: NodeHandle,
    mails: Arc<AtomicU32>,
}

impl Mailer {
    async fn mail(&self) {
        self.mails.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_secs(8)).await;
    }
}

#[service]
impl Mailer {
    async fn note(&self, _cmd: NoteMail, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }

    async fn announce(&self, _cmd: Announce) -> Answer<()> {
        self.mail().await;
        self.node.get()?.send(Campaign).await
    }

    async fn campaign(&self, _cmd: Campaign, saga: &Saga) -> Answer<()> {
        let mail = || async {
            self.mail().await;
            self.node.get()?.send(NoteMail).await
        };
        saga.run("mail", mail).await?;
        saga.send(NoteMail).await
    }

    #[subscriber(name = "mailer", each = "cluster", from = "start")]
    async fn due(&self, event: &MailDue, tx: &mut Tx) -> Answer<()> {
        if event.to == "unreachable" {
            tokio::time::sleep(Duration::from_secs(4)).await;
            return Err(Fault::internal("timed out").into());
        }
        // Each attempt has its own key, so that a repeated delivery would mail again.
        let key = self.node.get()?.host().random().to_string();
        if event.to == "running saga" {
            return self.node.get()?.send(Campaign).key(key).await;
        }
        if event.to == "send with saga" {
            tx.send(Announce);
            return Ok(());
        }
        self.mail().await;
        match event.to.as_str() {
            "call" => self.node.get()?.send(NoteMail).key(key).await?,
            "saga" => self.node.get()?.send(Campaign).key(key).await?,
            "send" => _ = tx.send(NoteMail),
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn shutdown_neither_repeats_running_work_nor_makes_it_a_dead_letter() {
    // A saga that is called mails too.
    let sagas = [("saga", 2), ("running saga", 1), ("send with saga", 2)];
    for (case, expected) in
        [("call", 1), ("send", 1), ("beside", 1), ("step", 1)].into_iter().chain(sagas)
    {
        catga_testkit::run(1, async |host| {
            let cluster = TestCluster::on_raft(&host, 1, 1);
            let mails = Arc::new(AtomicU32::new(0));
            let start = || {
                let (mails, mut limits) = (mails.clone(), Limits::default());
                limits.delivery_attempts = 1;
                let mailer = move |n: &mut Wiring| Mailer { node: n.node_handle(), mails };
                cluster.start_alone(0, Catga::builder().limits(limits).service(mailer))
            };
            let node = start().await.expect("it starts");
            if case == "beside" {
                node.publish(MailDue { to: "unreachable".into() }).await.expect("recorded");
            }
            if case == "step" {
                let running = fault(node.send(Campaign).deadline(Duration::from_secs(1)).await);
                assert_eq!(running.code(), FaultCode::SagaRunning);
            } else {
                node.publish(MailDue { to: case.into() }).await.expect("recorded");
            }
            cluster.wait_until("a mail is begun", || mails.load(Ordering::Relaxed) == 1).await;
            tokio::time::sleep(Duration::from_secs(4)).await;
            assert!(node.shutdown().await, "{case}");
            cluster.power_cycle(0).await;
            let node = start().await.expect("it restarts");
            tokio::time::sleep(Duration::from_secs(30)).await;
            assert_eq!(mails.load(Ordering::Relaxed), expected, "{case}");
            let letters = node.letters().with_source("mailer").all().await.expect("listed");
            assert_eq!(letters.len(), usize::from(case == "beside"), "{case}: {letters:?}");
        });
    }
}
