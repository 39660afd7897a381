use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::AddAssign;
use std::time::{Duration, Instant};

use catga_cli::client::{Answer, Call, Client, RequestError};
use catga_crash_test::harness::{Attempt, RecordedLoad, linearizable, order_call, orders_of};
use catga_fleet::{Servers, Status as NodeStatus};
use fastrand::Rng;
use order_cluster::messages::CustomerOrders;
use order_cluster::order::{Order, Status};
use tokio::task::JoinSet;

use crate::operator::{PATIENCE, wait_until};

/// How many clients have a command under way at the leader when it is paused.
const PENDING: usize = 8;
/// The timeout of all steps but the pause.
const TIMEOUT: Duration = PATIENCE.limit();

/// Counts how commands and reads ended at the paused leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outcomes {
    /// Commands that were pending at the leader during the pause.
    pub(crate) pending: usize,
    /// Pending commands that were acknowledged after the pause.
    pub(crate) acknowledged: usize,
    /// Commands that failed with the outcome `not-executed`.
    pub(crate) not_executed: usize,
    /// Commands that failed with the outcome `unknown`.
    pub(crate) unknown: usize,
    /// Reads that were sent during the pause, and answered after it.
    pub(crate) reads_answered: usize,
    /// Reads that were sent during the pause, and failed.
    pub(crate) reads_failed: usize,
}

impl AddAssign for Outcomes {
    fn add_assign(&mut self, more: Self) {
        self.pending += more.pending;
        self.acknowledged += more.acknowledged;
        self.not_executed += more.not_executed;
        self.unknown += more.unknown;
        self.reads_answered += more.reads_answered;
        self.reads_failed += more.reads_failed;
    }
}

/// One pause of the leader.
pub(crate) struct Round<'a> {
    servers: &'a mut Servers,
    rng: Rng,
    leader: usize,
    term: u64,
    /// The pause is longer than the timeout of some commands.
    is_long: bool,
    /// The customer of all orders in this round.
    customer: String,
}

/// A request with the only valid answer.
#[derive(Clone)]
struct Probe {
    what: &'static str,
    call: Call,
    expected: Expected,
}

#[derive(Clone)]
enum Expected {
    /// This order in this state.
    Order(Order),
    /// The same answer as that of another node.
    Same(Answer),
    /// A list that contains this order.
    ListWith(Order),
}

impl<'a> Round<'a> {
    pub(crate) async fn new(servers: &'a mut Servers, number: usize, rng: Rng) -> Self {
        let (leader, term) = servers.leader().await.expect("a leader");
        let is_long = number % 2 == 1;
        let customer = format!("round{number}");
        Self { servers, rng, leader, term, is_long, customer }
    }

    pub(crate) async fn run(mut self) -> Outcomes {
        let addresses = self.servers.addresses();
        let paused = addresses[self.leader];
        let other = addresses[(self.leader + 1) % 3];
        let mut elsewhere = Client::new(vec![other]);
        let old = order_in(&send_until_answered(&mut elsewhere, &self.create("old")).await, 201);

        let pending = self.keep_ordering(paused);
        tokio::time::sleep(Duration::from_millis(self.rng.u64(20..200))).await;
        let since = Instant::now();
        self.servers.server_mut(self.leader).pause().expect("the node is paused");
        let term = self.wait_for_new_leader().await;

        let probes = self.change(&mut elsewhere, &old).await;
        let reads = send_all(paused, &probes);
        let duration = if self.is_long { 1_200..2_500 } else { 0..500 };
        tokio::time::sleep(Duration::from_millis(self.rng.u64(duration))).await;
        pending.close();
        let pause = since.elapsed();
        self.servers.server_mut(self.leader).resume().expect("the node is resumed");

        let mut outcomes = Outcomes::default();
        for (probe, response) in reads.join_all().await {
            match response {
                Ok(answer) if !answer.is_retryable() => {
                    probe.check(&answer);
                    outcomes.reads_answered += 1;
                }
                _ => outcomes.reads_failed += 1,
            }
        }
        let sent = pending.finish().await.expect("the clients end");
        // It may be elected again, in a later term.
        let follows = |status: &NodeStatus| status.term >= term && status.leader_id.is_some();
        wait_until(&self.servers.all()[self.leader], "it knows the new leader", follows).await;
        // As a follower it must return all current data.
        let mut deposed = Client::new(vec![paused]);
        for probe in &probes {
            probe.check(&send_until_answered(&mut deposed, &probe.call).await);
        }
        self.check_commands(&mut elsewhere, sent, pause, &mut outcomes).await;
        outcomes
    }

    fn create(&self, name: &str) -> Call {
        order_call(&format!("{}-{name}", self.customer), 1, &self.customer)
    }

    /// Starts clients that place orders at the leader, without retries.
    fn keep_ordering(&self, at: SocketAddr) -> RecordedLoad {
        let customer = self.customer.clone();
        RecordedLoad::start(&[at], PENDING, Duration::ZERO, move |number| {
            // Half of the commands have a timeout that is shorter than a long pause.
            let wait = if number % 2 == 0 { "wait=1" } else { "wait=30" };
            order_call(&format!("{customer}-{number}"), 1, &customer).header("prefer", wait)
        })
    }

    /// Waits until another node is the leader. Returns its term.
    async fn wait_for_new_leader(&self) -> u64 {
        let since = Instant::now();
        loop {
            let (leader, term) = self.servers.leader().await.expect("a leader");
            if leader != self.leader {
                assert!(term > self.term, "term {term} after {}", self.term);
                return term;
            }
            assert!(since.elapsed() < TIMEOUT, "no other node was elected");
        }
    }

    /// Places an order and cancels the `old` one at another node, during the pause. Returns reads that would show
    /// stale data.
    async fn change(&self, elsewhere: &mut Client, old: &Order) -> Vec<Probe> {
        let create = self.create("new");
        let created = send_until_answered(elsewhere, &create).await;
        let new = order_in(&created, 201);
        let cancel = Call::post(
            format!("/orders/{}/cancel", old.order_id),
            &serde_json::json!({ "reason": "the leader is paused" }),
        );
        let cancel = cancel.keyed(format!("{}-cancel", self.customer));
        let cancelled = send_until_answered(elsewhere, &cancel).await;
        let old = order_in(&cancelled, 200);
        assert_eq!(old.status, Status::Cancelled);
        let token = cancelled.position.clone().expect("a session token");
        let get = |order: &Order| Call::get(format!("/orders/{}", order.order_id));
        let with_token = |call: Call| {
            call.header("catga-read", "session").header("catga-position", token.clone())
        };
        let list = Call::get(format!("/orders/customer/{}", self.customer));
        let probe = |what, call, expected| Probe { what, call, expected };
        vec![
            probe("a new order", linearizable(get(&new)), Expected::Order(new.clone())),
            probe("a cancelled order", linearizable(get(&old)), Expected::Order(old.clone())),
            probe("a new order by token", with_token(get(&new)), Expected::Order(new.clone())),
            probe(
                "a cancelled order by token",
                with_token(get(&old)),
                Expected::Order(old.clone()),
            ),
            probe("a list", linearizable(list.clone()), Expected::ListWith(new.clone())),
            probe("a list by token", with_token(list), Expected::ListWith(old)),
            probe("a known key", create, Expected::Same(created)),
            probe("a known cancellation", cancel, Expected::Same(cancelled)),
        ]
    }

    /// Repeats all commands at another node, and checks that their outcomes were correct.
    async fn check_commands(
        &self,
        elsewhere: &mut Client,
        attempts: Vec<Attempt>,
        pause: Duration,
        outcomes: &mut Outcomes,
    ) {
        let before = self.orders(elsewhere).await;
        for Attempt { number, sent, ended, response } in attempts {
            let key = format!("{}-{number}", self.customer);
            let first = match &response {
                Ok(answer) if answer.status == 201 => Some(answer),
                Ok(answer) => {
                    let problem: serde_json::Value = answer.json().expect("a problem");
                    assert!(answer.is_retryable(), "{key}: {problem}");
                    if problem["outcome"] == "not-executed" {
                        assert!(!before.contains_key(&key), "{key} was executed: {problem}");
                        outcomes.not_executed += 1;
                    } else {
                        assert_eq!(problem["outcome"], "unknown", "{key}");
                        outcomes.unknown += 1;
                    }
                    None
                }
                Err(why) => panic!("{key}: {why}"),
            };
            if ended - sent >= pause {
                outcomes.pending += 1;
                outcomes.acknowledged += usize::from(first.is_some());
            }
            let repeated = send_until_answered(elsewhere, &self.create(&number.to_string())).await;
            assert_eq!(repeated.status, 201, "{key}");
            if let Some(first) = first {
                assert_eq!(repeated.body, first.body, "{key}");
                assert!(before.contains_key(&key), "{key} was acknowledged, and is lost");
            }
        }
        let duplicates: Vec<_> =
            self.orders(elsewhere).await.into_iter().filter(|(_, times)| *times != 1).collect();
        assert!(duplicates.is_empty(), "{duplicates:?}");
    }

    /// Returns the number of orders of each product in this round.
    async fn orders(&self, client: &mut Client) -> HashMap<String, usize> {
        let mut times = HashMap::new();
        for order in orders_of(&self.customer, client, PATIENCE).await.expect("a list") {
            *times.entry(order.product_id).or_default() += 1;
        }
        times
    }
}

impl Probe {
    fn check(&self, answer: &Answer) {
        let what = self.what;
        match &self.expected {
            Expected::Order(order) => assert_eq!(order_in(answer, 200), *order, "{what}"),
            Expected::Same(first) => {
                assert_eq!((answer.status, &answer.body), (first.status, &first.body), "{what}");
            }
            Expected::ListWith(order) => {
                let list: CustomerOrders =
                    answer.json().unwrap_or_else(|| panic!("{what}: {answer:?}"));
                assert!(list.orders.contains(order), "{what}: {order:?} is not in {list:?}");
            }
        }
    }
}

/// Sends all probes to the node at `at`, each on its own connection.
fn send_all(at: SocketAddr, probes: &[Probe]) -> JoinSet<(Probe, Result<Answer, RequestError>)> {
    let mut responses = JoinSet::new();
    for probe in probes.iter().cloned() {
        responses.spawn(async move {
            let response = Client::new(vec![at]).timeout(TIMEOUT).send(&probe.call).await;
            (probe, response)
        });
    }
    responses
}

/// Repeats `call` until it is answered.
async fn send_until_answered(client: &mut Client, call: &Call) -> Answer {
    PATIENCE.send(client, call).await.expect("an answer").answer
}

fn order_in(answer: &Answer, status: u16) -> Order {
    assert_eq!(answer.status, status, "{answer:?}");
    answer.json().expect("an order")
}
