//! The `within` of a step, and the `attempt_timeout` and `expires_after` of a send, hold in another application.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use catga::SendState;
use catga::resilience::Retry;
use catga_host::Host;
use catga_testkit::VirtualHost;

use crate::fixture::*;

/// Takes no `Tx`, and needs these seconds. After one second it fails.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "studio.encode")]
struct Encode(u32);

/// Takes a `Tx`, and needs these seconds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "studio.index")]
struct Index(u32);

/// A saga that encodes after ten minutes.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "studio.premiere")]
struct Premiere;

contract! { StudioApi: Encode, Index, Premiere }

#[derive(Default)]
struct Runs {
    begun: AtomicU32,
    ended: AtomicU32,
}

struct Studio(Arc<Runs>);

impl Studio {
    async fn work(&self, seconds: u32) -> Answer<()> {
        self.0.begun.fetch_add(1, Relaxed);
        tokio::time::sleep(seconds * SECOND).await;
        if seconds == 1 {
            return Err(Fault::internal("the encoder is busy").into());
        }
        self.0.ended.fetch_add(1, Relaxed);
        Ok(())
    }
}

#[service]
impl Studio {
    async fn encode(&self, Encode(seconds): Encode) -> Answer<()> {
        self.work(seconds).await
    }

    async fn index(&self, Index(seconds): Index, _tx: &mut Tx) -> Answer<()> {
        self.work(seconds).await
    }

    async fn premiere(&self, _: Premiere, saga: &Saga) -> Answer<()> {
        saga.sleep(10 * MINUTE).await;
        saga.send(Encode(0)).await
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.publish")]
struct Publish {
    seconds: u32,
    within: Duration,
}

/// Calls the function of the [`Desk`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.order")]
struct Order;

struct Desk(fn(&mut Tx));

#[service]
impl Desk {
    async fn publish(&self, cmd: Publish, saga: &Saga) -> Answer<()> {
        saga.send(Encode(cmd.seconds)).within(cmd.within).await
    }

    async fn order(&self, _: Order, tx: &mut Tx) -> Answer<()> {
        self.0(tx);
        Ok(())
    }
}

struct World {
    calls: MemoryCalls,
    runs: Arc<Runs>,
    desk: Node,
    _studio: Node,
}

impl World {
    async fn start(host: &Arc<VirtualHost>, order: fn(&mut Tx)) -> Self {
        let calls = MemoryCalls::new();
        let runs = Arc::<Runs>::default();
        let service = Studio(runs.clone());
        let export = Export::new().contract::<StudioApi>().caller("desk").over(calls.of("studio"));
        let studio = Catga::builder().host(host.clone()).service(|_| service).export(export);
        let studio = Box::pin(studio.start()).await.expect("it starts");
        let import = Import::new("studio", calls.of("desk")).contract::<StudioApi>();
        let desk = Catga::builder().host(host.clone()).service(move |_| Desk(order)).import(import);
        let desk = Box::pin(desk.start()).await.expect("it starts");
        host.sleep(SECOND).await;
        Self { calls, runs, desk, _studio: studio }
    }

    /// How many runs of the handlers have begun, and how many have succeeded.
    fn runs(&self) -> [u32; 2] {
        [self.runs.begun.load(Relaxed), self.runs.ended.load(Relaxed)]
    }
}

#[test]
fn the_within_of_a_step_replaces_the_timeout_of_the_callee() {
    // The callee's own limit is five minutes.
    for (seconds, within, successes) in [(480, 60 * MINUTE, 1), (60, 30 * SECOND, 0)] {
        run(1, async |host| {
            let world = World::start(&host, |_| {}).await;
            let answer = world.desk.send(Publish { seconds, within }).deadline(120 * MINUTE).await;
            host.sleep(10 * MINUTE).await;
            assert_eq!((answer.is_ok(), world.runs()), (successes == 1, [1, successes]));
        });
    }
}

#[test]
fn the_attempt_timeout_of_a_send_replaces_the_limits_of_the_callee() {
    const TWICE: Retry = Retry::fixed(2, SECOND);
    let cases: [(fn(&mut Tx), _); 4] = [
        (|tx| _ = tx.send(Encode(480)).retry(TWICE).attempt_timeout(10 * MINUTE), [1, 1]),
        (|tx| _ = tx.send(Encode(5)).retry(TWICE).attempt_timeout(3 * SECOND), [2, 0]),
        (|tx| _ = tx.send(Index(50)).retry(TWICE).attempt_timeout(MINUTE), [1, 1]),
        (|tx| _ = tx.send(Index(5)).retry(TWICE).attempt_timeout(SECOND), [2, 0]),
    ];
    for (order, runs) in cases {
        run(1, async |host| {
            let world = World::start(&host, order).await;
            world.desk.send(Order).await.expect("recorded");
            host.sleep(30 * MINUTE).await;
            let letters = world.desk.letters().all().await.expect("listed");
            assert_eq!((world.runs(), letters.is_empty()), (runs, runs[1] == 1));
        });
    }
}

#[test]
fn a_send_that_keeps_failing_at_the_callee_expires() {
    run(1, async |host| {
        let order = |tx: &mut Tx| {
            _ = tx.send(Encode(1)).named("code").keep_status(DAY).expires_after(MINUTE)
        };
        let world = World::start(&host, order).await;
        world.desk.send(Order).await.expect("recorded");
        host.sleep(MINUTE + 2 * SECOND).await;
        let runs = world.runs();
        host.sleep(10 * MINUTE).await;
        assert_eq!(world.desk.sends().state::<Encode>("code").await, Ok(Some(SendState::Expired)));
        assert!(runs[0] > 1 && world.runs() == runs, "{runs:?}, then {:?}", world.runs());
    });
}

#[test]
fn a_send_without_an_answer_expires_only_if_it_has_not_run() {
    let delayed = CallFaults { delayed: 1.0, delay: DAY, ..CallFaults::default() };
    let lost = CallFaults { lost_responses: 1.0, ..CallFaults::default() };
    for (faults, state, runs) in [(delayed, SendState::Expired, 0), (lost, SendState::Done(()), 1)]
    {
        run(1, async |host| {
            let order = |tx: &mut Tx| {
                _ = tx.send(Index(0)).named("code").keep_status(2 * DAY).expires_after(MINUTE)
            };
            let world = World::start(&host, order).await;
            world.calls.disturb(host.clone(), faults);
            world.desk.send(Order).await.expect("recorded");
            host.sleep(2 * MINUTE).await;
            world.calls.heal();
            // The delayed requests arrive after the withdrawal.
            host.sleep(DAY).await;
            assert_eq!(world.desk.sends().state::<Index>("code").await, Ok(Some(state)));
            assert_eq!(world.runs(), [runs; 2]);
        });
    }
}

#[test]
fn the_expiry_of_a_send_does_not_cancel_the_saga_that_it_has_begun() {
    run(1, async |host| {
        let order = |tx: &mut Tx| {
            _ = tx.send(Premiere).named("code").keep_status(DAY).expires_after(MINUTE)
        };
        let world = World::start(&host, order).await;
        world
            .calls
            .disturb(host.clone(), CallFaults { lost_responses: 1.0, ..CallFaults::default() });
        world.desk.send(Order).await.expect("recorded");
        host.sleep(2 * MINUTE).await;
        world.calls.heal();
        host.sleep(20 * MINUTE).await;
        assert_eq!(
            world.desk.sends().state::<Premiere>("code").await,
            Ok(Some(SendState::SagaBegun))
        );
        assert_eq!(world.runs(), [1, 1]);
    });
}
