//! Transactions of subscribers: conflicts are retried, and errors become dead letters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga::Limits;
use catga::admin::Letter;
use catga::prelude::*;
use catga_tests::shop::Ordered;
use catga_tests::wait_until;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "total.grown", stream = Total, key = total)]
struct Grown {
    total: String,
    points: u64,
    note: String,
}

#[derive(Clone, Default)]
struct Total(u64);

#[aggregate(name = "total")]
impl Total {
    fn grown(&mut self, event: &Grown) {
        self.0 += event.points;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Scores {
    points: BTreeSet<u64>,
    grown: Vec<u64>,
}

#[projection(name = "scores", version = 1)]
impl Scores {
    fn ordered(&mut self, event: &Ordered) {
        self.points.insert(event.number);
    }

    fn grown(&mut self, event: &Grown) {
        self.grown.push(event.points);
    }
}

/// Adds to the same total as the subscriber.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "total.add", reply = u64)]
struct Add {
    points: u64,
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "total.list", reply = Vec<u64>)]
struct List;

struct Board {
    scores: View<Scores>,
    runs: Arc<AtomicU64>,
}

fn grown(points: u64) -> Grown {
    Grown { total: "all".to_owned(), points, note: String::new() }
}

/// Used by the command and the subscriber.
async fn add(tx: &mut Tx, points: u64) -> Result<u64, Fault> {
    match tx.load::<Total>("all").await? {
        Some(mut total) => {
            total.emit(grown(points));
            Ok(total.into_state().0)
        }
        None => {
            tx.create(grown(points))?;
            Ok(points)
        }
    }
}

#[service]
impl Board {
    async fn add(&self, cmd: Add, tx: &mut Tx) -> Answer<u64> {
        Ok(add(tx, cmd.points).await?)
    }

    async fn list(&self, _query: List) -> Answer<Vec<u64>> {
        Ok(self.scores.read(|scores| scores.grown.clone())?)
    }

    #[subscriber(name = "add-up", each = "cluster", from = "now")]
    async fn add_up(&self, event: &Ordered, tx: &mut Tx) -> Result<(), String> {
        let shows = self.scores.read(|scores| scores.points.contains(&event.number));
        if !shows.map_err(|fault| fault.to_string())? {
            return Err("the view does not show the event".to_owned());
        }
        match event.parcel.as_str() {
            "blind" => _ = tx.create(grown(event.number)).map_err(|fault| fault.to_string())?,
            "long" => tx.append(Grown { note: "x".repeat(5000), ..grown(event.number) }),
            "slow" => {
                let loaded = tx.load::<Total>("all").await.map_err(|fault| fault.to_string())?;
                if self.runs.fetch_add(1, Ordering::Relaxed) == 0 {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                loaded.ok_or("there is no total")?.emit(grown(event.number));
            }
            "angry" => panic!("{} is not enough", event.number),
            _ => _ = add(tx, event.number).await.map_err(|fault| fault.to_string())?,
        }
        Ok(())
    }
}

async fn start() -> (Node, Arc<AtomicU64>) {
    let runs = Arc::<AtomicU64>::default();
    let counted = runs.clone();
    let mut limits = Limits::default();
    // A stale view or an unresolved conflict becomes a dead letter immediately.
    (limits.delivery_attempts, limits.answer_bytes) = (1, 4096);
    let node = Catga::builder()
        .limits(limits)
        .service(|n| Board { scores: n.projection(), runs: counted });
    (node.start().await.expect("starts"), runs)
}

async fn order(node: &Node, parcel: &str, number: u64) {
    node.publish(Ordered { parcel: parcel.to_owned(), number }).await.expect("published");
}

async fn list(node: &Node) -> Vec<u64> {
    node.ask(List).after(node.position()).await.expect("a list")
}

#[tokio::test(start_paused = true)]
async fn conflicting_delivery_runs_again() {
    let (node, runs) = start().await;
    node.send(Add { points: 1 }).await.expect("added");
    order(&node, "slow", 2).await;
    wait_until("it has loaded the total", || runs.load(Ordering::Relaxed) == 1).await;
    node.send(Add { points: 3 }).await.expect("added");
    let status = || node.subscribers().remove(0);
    wait_until("it is dealt with", || status().cursor == node.position().offset).await;
    assert_eq!(runs.load(Ordering::Relaxed), 2);
    assert_eq!(list(&node).await, [1, 3, 2], "it counts as one attempt");
    assert_eq!(node.letters().with_source("add-up").all().await.expect("listed"), []);
}

#[tokio::test(start_paused = true)]
async fn invalid_transactions_become_dead_letters() {
    let (node, _) = start().await;
    node.send(Add { points: 1 }).await.expect("added");
    for (parcel, number) in [("blind", 2), ("long", 3), ("angry", 4), ("calm", 5)] {
        order(&node, parcel, number).await;
    }
    let status = || node.subscribers().remove(0);
    wait_until("all is dealt with", || status().cursor == node.position().offset).await;
    let letters = node.letters().with_source("add-up").all().await.expect("listed");
    let errors: Vec<_> = letters.iter().map(|letter: &Letter| letter.error.as_str()).collect();
    for (error, expected) in errors.iter().zip([
        "emits to a stream that exists",
        "an event of 50",
        "the subscriber panicked: 4 is not enough",
    ]) {
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!((letters.len(), list(&node).await), (3, vec![1, 5]));
}
