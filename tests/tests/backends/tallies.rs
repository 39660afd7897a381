//! Services that add to tallies, and that note on which node each handler runs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::prelude::*;
use catga::{Backend, Builder, Layer, ReadLevel};
use catga_host::Host;
use catga_tests::tallies::{Grown, Sum, Tally, Total};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Adds to a tally after `work_ms`, and returns its previous value.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "tally.add", reply = u64)]
pub(crate) struct Add {
    pub(crate) tally: String,
    pub(crate) work_ms: u64,
}

/// Returns the sum of all tallies as a handler's view has it.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "tally.look", reply = u64)]
pub(crate) struct Look {
    pub(crate) work_ms: u64,
}

/// Sends an [`Add`] after this many seconds.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "tally.add-later")]
pub(crate) struct AddLater(pub(crate) u32);

/// A saga: adds, sleeps for a second and adds again.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "tally.add-twice", reply = u64)]
pub(crate) struct AddTwice;

/// Its handler takes no `Tx`.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "tally.ping")]
pub(crate) struct Ping;

/// What ran, and on which node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(Arc<Mutex<Vec<(&'static str, String)>>>);

impl Runs {
    fn note(&self, what: &'static str, node: &str) {
        self.0.lock().expect("not poisoned").push((what, node.to_owned()));
    }

    /// The node of each run of `what`.
    pub(crate) fn of(&self, what: &str) -> Vec<String> {
        let runs = self.0.lock().expect("not poisoned");
        runs.iter().filter(|run| run.0 == what).map(|run| run.1.clone()).collect()
    }
}

struct Tallies {
    total: View<Total>,
    host: Arc<dyn Host>,
    node: String,
    runs: Runs,
}

#[service]
impl Tallies {
    async fn add(&self, cmd: Add, tx: &mut Tx) -> Answer<u64> {
        self.runs.note("add", &self.node);
        let tally = tx.open::<Tally>(&cmd.tally).await?;
        if cmd.work_ms > 0 {
            self.host.sleep(Duration::from_millis(cmd.work_ms)).await;
        }
        Ok(tally.emit(Grown { tally: cmd.tally, amount: 1 })?.into_state().0 - 1)
    }

    async fn look(&self, cmd: Look, _tx: &mut Tx) -> Answer<u64> {
        self.runs.note("look", &self.node);
        let total = self.total.read(|total| total.0)?;
        self.host.sleep(Duration::from_millis(cmd.work_ms)).await;
        Ok(total)
    }

    async fn add_later(&self, cmd: AddLater, tx: &mut Tx) -> Answer<()> {
        tx.send(add("later")).after(cmd.0 * SECOND);
        Ok(())
    }

    async fn add_twice(&self, _cmd: AddTwice, saga: &Saga) -> Answer<u64> {
        saga.send(add("twice")).await?;
        saga.sleep(SECOND).await;
        saga.send(add("twice")).await
    }

    async fn ping(&self, _cmd: Ping) -> Answer<()> {
        Ok(())
    }

    #[subscriber(name = "audit", each = "cluster", from = "start")]
    async fn audit(&self, _event: &Grown) -> Result<(), String> {
        self.runs.note("audit", &self.node);
        Ok(())
    }
}

struct Sums(View<Total>);

#[service]
impl Sums {
    async fn sum(&self, _query: Sum) -> Answer<u64> {
        Ok(self.0.read(|total| total.0)?)
    }
}

/// Makes `builder` that of a node with all handlers.
pub(crate) fn worker<B: Backend>(
    builder: Builder<B>,
    host: Arc<dyn Host>,
    name: &str,
    runs: &Runs,
) -> Builder<B> {
    let (node, runs) = (name.to_owned(), runs.clone());
    let builder = builder.name(name).host(host.clone()).service(|n| Sums(n.projection()));
    builder.service(|n| Tallies { total: n.projection(), host, node, runs })
}

/// Makes `builder` that of a node that answers only queries itself.
pub(crate) fn api<B: Backend, E: Layer>(
    builder: Builder<B, E>,
    host: Arc<dyn Host>,
    name: &str,
) -> Builder<B, E> {
    let builder = builder.name(name).host(host).service(|n| Sums(n.projection()));
    builder.remote::<Add>().remote::<AddLater>().remote::<AddTwice>().remote::<Ping>()
}

pub(crate) fn add(tally: &str) -> Add {
    Add { tally: tally.to_owned(), work_ms: 0 }
}

pub(crate) async fn sum(node: &Node) -> u64 {
    node.ask(Sum).level(ReadLevel::Linearizable).await.expect("a node answers")
}

/// Lets 64 clients, spread over `nodes`, add `rounds` times each to one tally. None may fail or see another's value.
pub(crate) async fn contend(nodes: &[&Node], rounds: usize) {
    let client = async |client: usize| {
        let mut seen = Vec::new();
        for _ in 0..rounds {
            let added = nodes[client % nodes.len()].send(add("hot")).await;
            seen.push(added.expect("no command on a hot stream fails"));
        }
        seen
    };
    let mut seen = futures_util::future::join_all((0..64).map(client)).await.concat();
    seen.sort_unstable();
    assert_eq!(seen, (0..64 * rounds as u64).collect::<Vec<_>>(), "no update is lost");
}
