//! A command is recognised as a retry whatever the order of its maps and sets, at every node.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use catga::errors::Outcome;
use catga::prelude::*;
use catga::{Builder, FaultCode};
use catga_tests::TestCluster;
use catga_tests::shop::{StockAdded, Sum, Total, stock_reader};

use crate::command::read_back::unreadable;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Origin {
    ip: IpAddr,
    #[serde(with = "catga::text")]
    number: u128,
    unreadable: Option<u128>,
}

#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "cart.place", reply = u32)]
struct Place {
    cart: String,
    items: HashMap<String, HashSet<u32>>,
    tags: HashSet<String>,
    #[serde(flatten)]
    more: HashMap<String, u32>,
}

#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "cart.open", reply = String)]
struct Open {
    cart: String,
    #[serde(flatten)]
    origin: Origin,
}

struct Carts {
    /// A command is answered once the views of its service show it.
    _total: View<Total>,
}

#[service]
impl Carts {
    async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<u32> {
        tx.create(StockAdded::on_new_shelf(tx))?;
        Ok(cmd.items.values().flatten().sum::<u32>() + cmd.more.values().sum::<u32>())
    }

    async fn open(&self, cmd: Open, tx: &mut Tx) -> Answer<String> {
        tx.create(StockAdded::on_new_shelf(tx))?;
        Ok(format!("{} from {} {}", cmd.cart, cmd.origin.ip, cmd.origin.number))
    }
}

/// Returns equal commands with different iteration orders.
fn place() -> Place {
    let items = (0..8).map(|n| (format!("PROD-{n}"), (0..n).collect())).collect();
    let tags = (0..8).map(|n| n.to_string()).collect();
    let more = (0..8).map(|n| (format!("more-{n}"), n)).collect();
    Place { cart: "ann".into(), items, tags, more }
}

const SUM: u32 = 84;

/// Returns the outcome of a payload mismatch.
#[track_caller]
fn mismatch(answer: Answer<u32>) -> Outcome {
    match answer {
        Err(Failure::Fault(fault)) if fault.code() == FaultCode::PayloadMismatch => fault.outcome(),
        answer => panic!("{answer:?}"),
    }
}

fn carts() -> Builder {
    stock_reader().service(|n| Carts { _total: n.projection() })
}

#[tokio::test]
async fn commands_with_maps_and_sets_are_equal() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = async || carts().data_dir(dir.path()).start().await.expect("it starts");
    let node = start().await;
    let first = node.send(place()).key("k").reported().await;
    assert_eq!(first.answer, Ok(SUM));
    let id = first.report.expect("it was admitted").message_id;
    for _ in 0..8 {
        assert_eq!(node.send(place()).key("k").await, Ok(SUM));
        assert_eq!(node.send(place()).id(id).await, Ok(SUM));
    }
    // Concurrent retries.
    let together = (0..8).map(|_| node.send(place()).key("together"));
    assert!(futures_util::future::join_all(together).await.iter().all(|it| *it == Ok(SUM)));
    let mut other = place();
    other.more.insert("more-0".into(), 7);
    assert_eq!(mismatch(node.send(other).key("k").await), Outcome::NotExecuted);
    node.shutdown().await;
    drop(node);

    let node = start().await;
    assert_eq!(node.send(place()).key("k").await, Ok(SUM), "after a start as well");
    assert_eq!(node.ask(Sum).after(node.position()).await, Ok(2));
    node.shutdown().await;
}

#[test]
fn command_has_the_same_answer_at_every_node() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| carts()).await;
        let open = |unreadable| {
            let ip = "10.0.0.1".parse().expect("an address");
            Open { cart: "ann".into(), origin: Origin { ip, number: u128::MAX, unreadable } }
        };
        let opened_by = format!("ann from 10.0.0.1 {}", u128::MAX);
        for node in &nodes {
            assert_eq!(node.send(place()).key("k").await, Ok(SUM));
            let opened = node.send(open(None)).key("o").await;
            assert_eq!(opened.as_deref(), Ok(&*opened_by));
            unreadable(node.send(open(Some(7))).await);
        }
        for node in &nodes {
            assert_eq!(node.ask(Sum).after(nodes[2].position()).await, Ok(2));
        }
    });
}
