//! A node on disk with streams that end, and the steps by which it forgets and compacts them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga::prelude::*;
use tokio::time::{sleep, timeout};

use super::skipping_host::SkippingHost;
use super::{accounts, for_each};
use crate::journal::load::runtime;

/// The bytes of text in an item.
pub(super) const ITEM_BYTES: usize = 256;

/// The key of the cart that is forgotten last.
const LAST_CART: u64 = u64::MAX;

/// The pause between two looks at a condition.
const POLL: Duration = Duration::from_millis(20);

/// Adds items to a cart, and ends it if `ends`.
#[derive(Clone, Debug, Command, Serialize, Deserialize)]
#[command(name = "cart.fill")]
struct Fill {
    cart: u64,
    items: usize,
    ends: bool,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "cart.item-added", stream = Cart, key = cart)]
struct ItemAdded {
    cart: u64,
    text: String,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "cart.expired", stream = Cart, key = cart)]
struct Expired {
    cart: u64,
}

#[derive(Clone, Default)]
struct Cart {}

/// Longer than any fill, and shorter than the hour between two passes of compaction.
#[aggregate(name = "cart", ended = "30m")]
impl Cart {
    fn item_added(&mut self, _event: &ItemAdded) {}

    fn expired(&mut self, _event: &Expired) {}
}

struct Carts;

#[service]
impl Carts {
    async fn fill(&self, cmd: Fill, tx: &mut Tx) -> Answer<()> {
        // Random, or the items would need no space in the compressed history.
        let mut random = fastrand::Rng::with_seed(cmd.cart);
        let mut text = || (0..ITEM_BYTES).map(|_| random.lowercase()).collect();
        let mut item = || ItemAdded { cart: cmd.cart, text: text() };
        let mut cart = tx.open::<Cart>(&cmd.cart).await?.emit(item())?;
        (1..cmd.items).for_each(|_| cart.emit(item()));
        if cmd.ends {
            cart.end(Expired { cart: cmd.cart });
        }
        Ok(())
    }
}

/// A node with carts and accounts.
pub(super) struct Shop {
    pub(super) node: Node,
    pub(super) host: SkippingHost,
    dir: PathBuf,
    /// The longest time that a step may take.
    patience: Duration,
}

/// A file of the history.
struct Segment {
    /// The offset of its first record, in hexadecimal digits of a fixed length.
    first: String,
    is_compacted: bool,
    bytes: u64,
}

/// The sizes of sealed segments, by [`Segment::first`].
pub(super) type SealedSizes = BTreeMap<String, u64>;

/// Runs a case on a runtime of its own, and fails if it takes longer than `limit`.
pub(super) fn run_within<T>(limit: Duration, case: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = runtime(2)?;
    let result = runtime.block_on(async { timeout(limit, case).await });
    // A task that hangs must not keep the error from being shown.
    runtime.shutdown_background();
    result.with_context(|| format!("the case has not ended within {limit:?}"))?
}

impl Shop {
    pub(super) async fn start(dir: &Path, patience: Duration) -> Result<Self> {
        Self::start_on(SkippingHost::current().with_real_costs(), dir.to_owned(), patience).await
    }

    async fn start_on(host: SkippingHost, dir: PathBuf, patience: Duration) -> Result<Self> {
        let builder = accounts::builder().service(|_| Carts).host(Arc::new(host.clone()));
        let node = builder.data_dir(&dir).start().await.context("cannot start the node")?;
        Ok(Self { node, host, dir, patience })
    }

    /// Shuts down, which writes all effects to the history, and starts again. Returns the time of the start.
    pub(super) async fn restart(self) -> Result<(Self, Duration)> {
        let Self { node, host, dir, patience } = self;
        node.shutdown().await;
        drop(node);
        let start = Instant::now();
        Ok((Self::start_on(host, dir, patience).await?, start.elapsed()))
    }

    /// Fills `carts` carts with `items` items each, and ends one of each `one_in`, beginning with the first.
    pub(super) async fn fill(&self, carts: u64, items: usize, one_in: u64) -> Result<()> {
        for_each(&self.node, 0..carts, move |node, cart| async move {
            Ok(node.send(Fill { cart, items, ends: cart.is_multiple_of(one_in) }).await?)
        })
        .await
    }

    /// Lets the time of the ended carts pass, and returns how long the node takes to forget them. That includes its
    /// pause of up to a second before a round.
    pub(super) async fn forget(&self) -> Result<Duration> {
        // The first pass of compaction finds nothing, so that the next one is an hour later.
        self.host.skip(Duration::from_mins(2));
        sleep(Duration::from_millis(300)).await;
        self.node.send(Fill { cart: LAST_CART, items: 1, ends: true }).await?;
        ensure!(self.events_of(0).await? > 1, "the first cart was forgotten before its time");
        let start = Instant::now();
        self.host.skip(Duration::from_mins(31));
        let is_done = async || Ok(self.events_of(LAST_CART).await? == 1);
        self.wait_until("the last cart is forgotten", is_done).await?;
        let took = start.elapsed();
        ensure!(self.events_of(0).await? == 1, "the last cart is forgotten, and the first is not");
        Ok(took)
    }

    /// Starts a pass of compaction, after [`forget`](Self::forget).
    pub(super) fn begin_compaction(&self) {
        self.host.skip(Duration::from_hours(1));
    }

    /// The segments of the history but the newest.
    pub(super) fn sealed(&self) -> Result<SealedSizes> {
        let mut sealed: SealedSizes =
            self.segments()?.into_iter().map(|it| (it.first, it.bytes)).collect();
        sealed.pop_last();
        ensure!(!sealed.is_empty(), "{} has no sealed segment", self.history_dir().display());
        Ok(sealed)
    }

    /// True if each of `sealed` has a file that is compacted.
    pub(super) fn has_compacted(&self, sealed: &SealedSizes) -> Result<bool> {
        let segments = self.segments()?;
        let has = |first: &String| segments.iter().any(|it| it.is_compacted && it.first == *first);
        Ok(sealed.keys().all(has))
    }

    /// True if one of `sealed` still has its original file.
    pub(super) fn has_originals(&self, sealed: &SealedSizes) -> Result<bool> {
        Ok(self.segments()?.iter().any(|it| !it.is_compacted && sealed.contains_key(&it.first)))
    }

    pub(super) fn history_dir(&self) -> PathBuf {
        self.dir.join("journal/history")
    }

    /// Fails if `condition`, which `what` describes, is not true in time.
    pub(super) async fn wait_until(
        &self,
        what: &str,
        condition: impl AsyncFn() -> Result<bool>,
    ) -> Result<()> {
        let (start, patience) = (Instant::now(), self.patience);
        while !condition().await? {
            ensure!(
                start.elapsed() < patience,
                "timed out after {patience:?} waiting until {what}; the node has {:?}",
                self.node.health()
            );
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn events_of(&self, cart: u64) -> Result<usize> {
        Ok(self.node.events().stream::<Cart>(&cart).page(100).await?.events.len())
    }

    fn segments(&self) -> Result<Vec<Segment>> {
        let (dir, mut segments) = (self.history_dir(), Vec::<Segment>::new());
        for entry in fs::read_dir(&dir).with_context(|| format!("list {}", dir.display()))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // The node may have removed the file meanwhile.
            if let (Some(stem), Ok(metadata)) = (name.strip_suffix(".history"), entry.metadata()) {
                let first = stem.split('-').next().unwrap_or(stem);
                let (is_compacted, bytes) = (first != stem, metadata.len());
                segments.push(Segment { first: first.to_owned(), is_compacted, bytes });
            }
        }
        Ok(segments)
    }
}
