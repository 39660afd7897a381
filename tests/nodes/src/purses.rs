//! A service with streams that end and begin again.

#![expect(missing_docs, missing_debug_implementations, reason = "only tests use this sample")]

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga::{Builder, Delivery, Loaded};
use catga_testkit::VirtualHost;

use crate::office::*;

thread_local! {
    /// The deposits that aggregates have folded.
    pub static FOLDED: Cell<u64> = const { Cell::new(0) };
}

#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "purse.carried", stream = Purse, key = purse)]
pub struct Carried {
    pub purse: u32,
    pub coins: u64,
}

#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "purse.filled", stream = Purse, key = purse)]
pub struct Filled {
    pub purse: u32,
}

#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "purse.lost", stream = Purse, key = purse)]
pub struct Lost {
    pub purse: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Purse {
    pub coins: u64,
}

#[aggregate(name = "purse", ended = "30s", snapshots)]
impl Purse {
    fn carried(event: &Carried) -> Self {
        Self { coins: event.coins }
    }

    fn filled(&mut self, _event: &Filled) {
        FOLDED.set(FOLDED.get() + 1);
        self.coins += 1;
    }

    fn lost(&mut self, _event: &Lost) {}
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Op {
    Create,
    Load,
    Fill(u64),
    Append(u64),
    End,
    EndAndFill,
    BeginAgain,
    BeginWrong,
    EndBook,
}

/// Replies with the coins and the version.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "purse.change", reply = (u64, u64))]
pub struct Change(pub u32, pub Op);

/// Counts the deposits of all purses, also of lost ones.
#[derive(Default, Serialize, Deserialize)]
pub struct Deposits(u64);

#[projection(name = "deposits")]
impl Deposits {
    fn filled(&mut self, _event: &Filled) {
        self.0 += 1;
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "purse.deposits", reply = u64)]
pub struct GetDeposits {}

#[derive(Default)]
pub struct Ledger {
    deposits: Option<View<Deposits>>,
}

async fn load(tx: &mut Tx, purse: u32) -> Answer<Loaded<Purse>> {
    Ok(tx.load(&purse).await?.ok_or_else(|| Fault::invalid("there is no such purse"))?)
}

#[service]
impl Ledger {
    async fn change(&self, cmd: Change, tx: &mut Tx) -> Answer<(u64, u64)> {
        let Change(purse, op) = cmd;
        let mut loaded = match op {
            Op::Create => tx.create(Carried { purse, coins: 0 })?,
            Op::Append(coins) => {
                (0..coins).for_each(|_| tx.append(Filled { purse }));
                return Ok((0, 0));
            }
            Op::EndBook => {
                tx.open::<Book>("notes").await?.emit(noted("notes", "a"))?.end(noted("notes", "z"));
                return Ok((0, 0));
            }
            _ => load(tx, purse).await?,
        };
        match op {
            Op::Fill(coins) => (0..coins).for_each(|_| loaded.emit(Filled { purse })),
            Op::End => loaded.end(Lost { purse }),
            Op::EndAndFill => {
                loaded.end(Lost { purse });
                tx.append(Filled { purse });
            }
            Op::BeginAgain => loaded.begin_again(Carried { purse, coins: loaded.coins }),
            Op::BeginWrong => loaded.begin_again(Carried { purse, coins: loaded.coins + 1 }),
            _ => {}
        }
        Ok((loaded.coins, loaded.version()))
    }

    async fn deposits(&self, _query: GetDeposits) -> Answer<u64> {
        Ok(self.deposits.as_ref().expect("a node has the view").read(|deposits| deposits.0)?)
    }
}

pub fn with_ledger(builder: Builder) -> Builder {
    builder.service(|n| Ledger { deposits: Some(n.projection()) })
}

/// A node without a disk, whose days pass quickly.
pub async fn app(host: &Arc<VirtualHost>) -> TestApp {
    TestApp::start_with(host, function!(|_, _, _| ok("")), with_ledger).await
}

pub async fn app_on_disk(host: &Arc<VirtualHost>) -> TestApp {
    let mut app = app(host).await;
    app.dir = Some("/data");
    app.restart().await;
    app
}

/// A data directory whose frequent checkpoints seal many segments.
pub fn small_segments() -> catga::DataDir {
    let data = catga::DataDir::new("/data").history_segment_bytes(4096);
    data.checkpoint_bytes(2048).checkpoint_interval(Duration::ZERO)
}

pub fn compacting_often() -> catga::Limits {
    let mut limits = catga::Limits::default();
    limits.compaction_interval = MINUTE;
    limits
}

/// The file of a compacted segment has its generation after a dash.
pub fn has_compacted_segment(host: &VirtualHost) -> bool {
    let mut paths = host.disk().paths().into_iter().map(|path| path.display().to_string());
    paths.any(|path| path.ends_with(".history") && path.contains('-'))
}

/// Runs each change, and returns the reply or the fault of the last one.
pub async fn change(node: &Node, purse: u32, ops: &[Op]) -> Result<(u64, u64), FaultCode> {
    let (last, first) = ops.split_last().expect("a change");
    for op in first {
        node.send(Change(purse, *op)).await.expect("only the last change fails");
    }
    node.send(Change(purse, *last))
        .await
        .map_err(|failure| failure.fault().expect("a fault").code())
}

/// The versions of the events that are left of a purse.
pub async fn versions(node: &Node, purse: u32) -> Vec<u64> {
    let page = node.events().stream::<Purse>(&purse).page(1000).await.expect("readable");
    page.events.iter().map(|event| event.meta.version).collect()
}

/// Subscribers that fail for the first purse while their switch is on.
#[derive(Clone, Default)]
pub struct Auditors {
    pub cluster_fails: Arc<AtomicBool>,
    pub node_fails: Arc<AtomicBool>,
}

fn audit(fails: &AtomicBool, event: &Filled) -> Result<(), String> {
    if fails.load(Ordering::Relaxed) && event.purse == 1 { Err("down".to_owned()) } else { Ok(()) }
}

#[service]
impl Auditors {
    #[subscriber(name = "audit", each = "cluster", from = "start")]
    async fn audit(&self, event: &Filled, _delivery: &Delivery) -> Result<(), String> {
        audit(&self.cluster_fails, event)
    }

    #[subscriber(name = "display", each = "node", from = "start")]
    async fn display(&self, event: &Filled, _delivery: &Delivery) -> Result<(), String> {
        audit(&self.node_fails, event)
    }
}

/// Fills the next purse when one is lost.
pub struct Heirs;

#[service]
impl Heirs {
    #[subscriber(name = "heirs", each = "cluster", from = "start")]
    async fn inherit(&self, event: &Lost, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Filled { purse: event.purse + 1 });
        Ok(())
    }
}
