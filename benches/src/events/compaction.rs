//! The rate of a compaction, and what it costs the clients that write meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use catga::Node;
use harness::{Figures, Goal, Options, SharedLatency};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::accounts::Deposit;
use super::carts::{ITEM_BYTES, Shop, run_within};
use super::{Results, fresh_dir, single_row};

const CASE: &str = "compaction";

const HISTORY: &str = "history";
const BEFORE: &str = "writes before";
const MEANWHILE: &str = "writes meanwhile";

const CLIENTS: usize = 64;

const SEGMENT_BYTES: usize = 64 << 20;

/// The items of a cart.
const ITEMS: usize = 16;

const MB_PER_S_MIN: f64 = 50.0;
const LOST_PERCENT_MAX: f64 = 5.0;

pub(super) fn measure(options: &Options) -> Result<Results> {
    if !options.wants_case(CASE, Some(CLIENTS)) {
        return Ok(Results::default());
    }
    let (segments, before_s, patience_s) = options.pick((3, 3, 30), (16, 10, 180));
    let carts = (segments * SEGMENT_BYTES / (ITEMS * ITEM_BYTES)) as u64;
    let (dir, patience) = (fresh_dir()?, Duration::from_secs(patience_s));
    let (mb, before, meanwhile) = run_within(4 * patience, async {
        let shop = Shop::start(dir.path(), patience).await?;
        shop.fill(carts, ITEMS, 2).await?;
        let (shop, _) = shop.restart().await?;
        let sealed = shop.sealed()?;
        shop.forget().await?;
        let pause = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            Ok(())
        };
        writes_during(&shop.node, pause(1)).await?;
        let before = writes_during(&shop.node, pause(before_s)).await?;
        shop.begin_compaction();
        let compacted = shop
            .wait_until("all sealed segments are compacted", async || shop.has_compacted(&sealed));
        let meanwhile = writes_during(&shop.node, compacted).await?;
        shop.node.shutdown().await;
        Ok(((sealed.len() * SEGMENT_BYTES) as f64 / 1e6, before, meanwhile))
    })?;
    let rate = |figures: &Figures| figures.ops_per_s.unwrap_or_default();
    let lost = 100.0 * (1.0 - rate(&meanwhile) / rate(&before));
    let seconds = meanwhile.seconds;
    let mb_per_s = seconds.map_or(0.0, |seconds| mb / seconds);
    let goals = [
        Goal::at_least(CASE, HISTORY, "MB/s", mb_per_s, MB_PER_S_MIN),
        Goal::at_most(CASE, MEANWHILE, "% lost", lost.max(0.0), LOST_PERCENT_MAX),
    ];
    let history = Figures { mb: Some(mb), seconds, ..Figures::default() };
    let rows = [(HISTORY, history), (BEFORE, before), (MEANWHILE, meanwhile)];
    let note = "compaction: half of the events are forgotten. MB is the uncompressed size of the segments; s lasts from \
                the start of the pass until all are rewritten, with the leader's pause of a second after each request.";
    Ok(Results {
        rows: rows.map(|(subject, figures)| single_row(CASE, subject, CLIENTS, figures)).into(),
        goals: goals.map(|goal| goal.clients(CLIENTS)).into(),
        notes: vec![note.to_owned()],
    })
}

/// Has each client deposit in an account of its own until `work` has ended.
async fn writes_during(node: &Node, work: impl Future<Output = Result<()>>) -> Result<Figures> {
    let (latency, has_ended) = (SharedLatency::new(), Arc::new(AtomicBool::new(false)));
    let (mut clients, start) = (JoinSet::new(), Instant::now());
    for account in 0..CLIENTS as u64 {
        let (node, has_ended, mut latency) = (node.clone(), has_ended.clone(), latency.recorder());
        clients.spawn(async move {
            while !has_ended.load(Ordering::Relaxed) {
                let start = Instant::now();
                node.send(Deposit { account, cents: 1 }).await?;
                latency.record(start.elapsed());
            }
            Ok(())
        });
    }
    let worked = work.await;
    has_ended.store(true, Ordering::Relaxed);
    clients.join_all().await.into_iter().collect::<Result<()>>()?;
    worked?;
    let (seconds, latency) = (start.elapsed().as_secs_f64(), latency.take());
    Ok(Figures { seconds: Some(seconds), ..Figures::of(latency.len(), seconds, &latency) })
}
