//! A command is recognised as a retry whatever the order of its maps and sets, at every node.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use catga::prelude::*;
use catga::{Cluster, FaultCode, Outcome};
use catga_tests::machines::Machines;

use crate::unreadable;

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

#[derive(Event, Serialize, Deserialize)]
#[event(name = "cart.changed", stream = Cart, key = id)]
struct Changed {
    id: Uuid,
}

#[derive(Clone, Default)]
struct Cart;

#[aggregate(name = "cart")]
impl Cart {
    fn changed(&mut self, _event: &Changed) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Count(usize);

#[projection(name = "count", version = 1)]
impl Count {
    fn changed(&mut self, _event: &Changed) {
        self.0 += 1;
    }
}

#[derive(Query, Debug, Serialize, Deserialize)]
#[query(name = "cart.count", reply = usize)]
struct GetCount {}

struct Carts(View<Count>);

#[service]
impl Carts {
    async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<u32> {
        tx.create(Changed { id: tx.new_id() })?;
        Ok(cmd.items.values().flatten().sum::<u32>() + cmd.more.values().sum::<u32>())
    }

    async fn open(&self, cmd: Open, tx: &mut Tx) -> Answer<String> {
        tx.create(Changed { id: tx.new_id() })?;
        Ok(format!("{} from {} {}", cmd.cart, cmd.origin.ip, cmd.origin.number))
    }

    async fn count(&self, _query: GetCount) -> Answer<usize> {
        Ok(self.0.read(|count| count.0)?)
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

async fn started(machines: &Machines, number: usize, cluster: Cluster) -> Node {
    let builder = Catga::builder().host(machines.host(number).clone());
    let builder = builder.service(|n| Carts(n.projection()));
    builder.cluster(cluster).start().await.expect("it starts")
}

async fn all_started(machines: &Machines, engine: u32) -> Vec<Node> {
    let start = |number| {
        let cluster = machines.cluster(number, 3).engine_version_max(engine);
        started(machines, number, cluster)
    };
    futures_util::future::join_all((0..3).map(start)).await
}

#[tokio::test]
async fn commands_with_maps_and_sets_are_equal() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = || async {
        let builder = Catga::builder().service(|n| Carts(n.projection()));
        builder.data_dir(dir.path()).start().await.expect("it starts")
    };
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
    assert_eq!(node.ask(GetCount {}).after(node.position()).await, Ok(2));
    node.shutdown().await;
}

#[test]
fn command_has_the_same_answer_at_every_node() {
    catga_testkit::run(1, async |test| {
        let machines = Machines::new(&test, 1, 3);
        let nodes = all_started(&machines, catga::ENGINE_VERSION).await;
        let raised = || {
            let active = |node: &Node| node.cluster().status().engine.active;
            nodes.iter().all(|node| active(node) == catga::ENGINE_VERSION)
        };
        machines.wait_until("all use the newest engine version", raised).await;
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
            assert_eq!(node.ask(GetCount {}).after(nodes[2].position()).await, Ok(2));
        }
    });
}

#[test]
fn key_keeps_its_answer_after_an_upgrade() {
    catga_testkit::run(2, async |test| {
        let machines = Machines::new(&test, 2, 3);
        let mut nodes = all_started(&machines, 2).await;
        // Single elements have only one order.
        let place = || Place {
            cart: "ann".into(),
            items: HashMap::from([("PROD-1".into(), HashSet::from([7]))]),
            tags: HashSet::new(),
            more: HashMap::new(),
        };
        assert_eq!(nodes[0].send(place()).key("former").await, Ok(7));
        // The old engine version compares bytes, which differ here.
        let many = super::commands::place;
        assert_eq!(nodes[0].send(many()).key("many").await, Ok(SUM));
        assert_eq!(mismatch(nodes[1].send(many()).key("many").await), Outcome::Unknown);
        for number in 0..3 {
            nodes[number].shutdown().await;
            machines.power_cycle(number).await;
            nodes[number] = started(&machines, number, machines.cluster(number, 3)).await;
            for node in &nodes {
                assert_eq!(node.send(place()).key("former").await, Ok(7));
                assert_eq!(node.send(place()).key("between").await, Ok(7));
            }
        }
        let active = |node: &Node| node.cluster().status().engine.active;
        let raised = || nodes.iter().all(|node| active(node) == catga::ENGINE_VERSION);
        machines.wait_until("all use the newest engine version", raised).await;
        for node in &nodes {
            assert_eq!(node.send(place()).key("former").await, Ok(7));
            assert_eq!(node.send(place()).key("between").await, Ok(7));
            assert_eq!(node.send(many()).key("later").await, Ok(SUM));
        }
        assert_eq!(nodes[0].ask(GetCount {}).after(nodes[2].position()).await, Ok(4));
    });
}
