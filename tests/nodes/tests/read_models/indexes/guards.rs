//! Handlers with a `Tx` that decide by a list.

use std::sync::atomic::{AtomicU32, Ordering};

use catga::{AnyOf, States};
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use super::*;

const OPEN_MAX: u64 = 3;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Guard {
    Required,
    Default,
    /// Requires the tag, and finds the orders by filters.
    Filtered,
    /// Requires the tag of Bob, which covers only a part of the list.
    OfSeveral,
    Waived,
}

/// Replies false if Ann has too many open orders.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place-limited", reply = bool)]
struct PlaceLimited(u32, Guard);

struct Limited(States<Order>);

#[service]
impl Limited {
    async fn place(&self, cmd: PlaceLimited, tx: &mut Tx) -> Answer<bool> {
        let PlaceLimited(id, guard) = cmd;
        match guard {
            Guard::Required | Guard::Filtered => tx.require(Tag::new("customer", "ann")),
            Guard::OfSeveral => tx.require(Tag::new("customer", "bob")),
            Guard::Default | Guard::Waived => {}
        }
        let orders = if guard == Guard::Waived { self.0.unguarded() } else { self.0.clone() };
        let open = orders.all().filter(Order::STATUS_AND_CENTS, Status::Open);
        let open = match guard {
            Guard::Filtered => open.filter(Order::CUSTOMER, "ann"),
            Guard::OfSeveral => open.filter(Order::CUSTOMER, AnyOf(["ann", "bob"])),
            _ => orders.by(Order::OPEN_CUSTOMER).is("ann"),
        };
        if open.count().await? >= OPEN_MAX {
            return Ok(false);
        }
        tx.create(Placed { id, customer: "ann".to_owned(), cents: 0 })?;
        Ok(true)
    }
}

fn limited_shop() -> Builder {
    shop().service(|wiring| Limited(wiring.states()))
}

/// Sends nine commands at once, spread over the `nodes`. Returns how many have placed an order.
async fn race(nodes: &[Node], first_id: u32, guard: Guard) -> usize {
    let send = async |(id, node): (u32, &Node)| node.send(PlaceLimited(id, guard)).await;
    let answers = join_all((first_id..first_id + 9).zip(nodes.iter().cycle()).map(send)).await;
    answers.into_iter().map(|answer| usize::from(answer.expect("answered"))).sum()
}

#[test]
fn a_required_tag_keeps_concurrent_commands_within_the_limit() {
    run(1, async |test| {
        let nodes = TestCluster::on_raft(&test, 1, 3).start_all(|_| limited_shop()).await;
        assert_eq!(race(&nodes, 10, Guard::Required).await, 3);
        let leader = &nodes[leader(&nodes)];
        cancel(leader, open_of_ann(leader).await[0]).await;
        assert_eq!(race(&nodes, 20, Guard::Required).await, 1);
        assert_eq!(open_of_ann(leader).await.len(), 3);
        assert_eq!(findings(leader), NO_FINDINGS);
    });
}

#[test]
fn only_an_unguarded_list_lets_concurrent_commands_pass_the_limit() {
    for (guard, is_kept) in [
        (Guard::Default, true),
        (Guard::Filtered, true),
        (Guard::OfSeveral, true),
        (Guard::Waived, false),
    ] {
        run(1, async |host| {
            let nodes = [start(&host, limited_shop()).await];
            assert_eq!(race(&nodes, 10, guard).await == 3, is_kept);
            assert_eq!(findings(&nodes[0]), NO_FINDINGS);
        });
    }
}

/// Counts the orders of Ann, and records one more once the test lets it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place-slowly")]
struct PlaceSlowly {
    is_by_one_value: bool,
}

struct Slow {
    orders: States<Order>,
    /// Has a permit for each run that may go on.
    gate: Arc<Semaphore>,
    runs: Arc<AtomicU32>,
}

#[service]
impl Slow {
    async fn place(&self, cmd: PlaceSlowly, tx: &mut Tx) -> Answer<()> {
        tx.require(Tag::new("customer", "ann"));
        let customers: &[&str] = if cmd.is_by_one_value { &["ann"] } else { &["ann", "bob"] };
        let list = self.orders.by(Order::CENTS).filter(Order::CUSTOMER, AnyOf(customers.to_vec()));
        let cents = list.sum(|order| order.cents).await?;
        self.runs.fetch_add(1, Ordering::Relaxed);
        drop(self.gate.acquire().await);
        tx.create(Placed { id: 1, customer: "ann".to_owned(), cents })?;
        Ok(())
    }
}

#[test]
fn a_tag_narrows_a_list_only_if_a_filter_has_no_other_value() {
    for (is_by_one_value, expected_runs, cents) in [(true, 1, 0), (false, 2, 70)] {
        run(1, async |host| {
            let gate = Arc::new(Semaphore::new(0));
            let runs = Arc::new(AtomicU32::new(0));
            let shared = (Arc::clone(&gate), Arc::clone(&runs));
            let builder =
                shop().service(|n| Slow { orders: n.states(), gate: shared.0, runs: shared.1 });
            let node = start(&host, builder).await;
            let meanwhile = async {
                Wait::secs(1).until("it has read", || runs.load(Ordering::Relaxed) == 1).await;
                place(&node, 2, "bob", 70).await;
                gate.add_permits(1);
            };
            let slow = async { node.send(PlaceSlowly { is_by_one_value }).await };
            tokio::join!(slow, meanwhile).0.expect("placed");
            assert_eq!(runs.load(Ordering::Relaxed), expected_runs);
            let order = node.states::<Order>().get(&1_u32).await.expect("read");
            assert_eq!(order.map(|order| order.cents), Some(cents));
        });
    }
}
