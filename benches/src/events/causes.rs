//! Reads a tree of causes whose 20 effects are spread over a long history.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use catga::prelude::*;
use catga::{Position, StartError};
use catga_core::{Context, MessageId, Offset, SessionId};
use catga_monitor::{CauseTrees, Scans};
use harness::{Figures, Goal, Options};

use super::{Results, for_each, fresh_dir, single_row};
use crate::journal::load::runtime;

const CASE: &str = "history/causes";

/// Replaces the number of effects.
const SIZE: &str = "BENCH_EFFECTS";

const TREE_EFFECTS: u64 = 20;
const TREE_MS: f64 = 500.0;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bell.ring")]
struct Ring(u64);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "bell.rung", stream = Bell, key = bell)]
struct Rung {
    bell: u64,
}

struct Bell;

impl catga::Stream for Bell {
    const CATEGORY: &'static str = "bell";
}

struct Bells;

#[service]
impl Bells {
    async fn ring(&self, Ring(bell): Ring, tx: &mut Tx) -> Answer<()> {
        tx.append(Rung { bell });
        Ok(())
    }
}

async fn start(dir: &Path) -> Result<Node, StartError> {
    Catga::builder().service(|_| Bells).data_dir(dir).start().await
}

async fn ring(node: &Node, bell: u64, cause: Option<MessageId>) -> Result<()> {
    let mut context = Context::default();
    context.causation = cause;
    Ok(node.send(Ring(bell)).context(context).await?)
}

pub(super) fn measure(options: &Options) -> Result<Results> {
    let mut results = Results::default();
    if !options.wants_case(CASE, Some(1)) {
        return Ok(results);
    }
    let size = std::env::var(SIZE).ok().map(|size| size.parse()).transpose().context(SIZE)?;
    let effects: u64 = size.unwrap_or(options.pick(500_000, 10_000_000));
    let dir = fresh_dir()?;
    runtime(2)?.block_on(async {
        let node = start(dir.path()).await.context("cannot start the node")?;
        let mut last = None;
        for _ in 0..TREE_EFFECTS {
            ring(&node, 0, last.map(|(id, _)| id)).await?;
            let page = node.events().stream::<Bell>(&0_u64).backwards().page(1).await?;
            last = page.events.first().map(|event| (event.meta.message_id, event.meta.position));
            for_each(&node, 1..effects / TREE_EFFECTS, |node, number| async move {
                ring(&node, 1 + number % 10_000, Some(MessageId::new(SessionId(u64::MAX), number)))
                    .await
            })
            .await?;
        }
        let (_, position) = last.context("the tree has no effect")?;
        node.shutdown().await;
        let node = start(dir.path()).await.context("cannot restart the node")?;
        wait_until_summarized(dir.path()).await;
        for subject in ["first", "repeated"] {
            let ms = read(&node, position).await?.as_secs_f64() * 1e3;
            let figures = Figures { events: Some(effects), ms: Some(ms), ..Figures::default() };
            results.rows.push(single_row(CASE, subject, 1, figures));
            results.goals.push(Goal::at_most(CASE, subject, "ms", ms, TREE_MS).clients(1));
        }
        node.shutdown().await;
        anyhow::Ok(())
    })?;
    results.notes.push(format!(
        "{CASE}: a chain of {TREE_EFFECTS} effects, evenly spread, is read from its last one. Each other effect has a \
         cause of its own, which fills the filters. {SIZE} sets the number of effects."
    ));
    Ok(results)
}

/// Waits until the node has added no summary for a second.
async fn wait_until_summarized(dir: &Path) {
    let count = || std::fs::read_dir(dir.join("journal/summaries")).map_or(0, Iterator::count);
    let mut former = None;
    while former.replace(count()) != Some(count()) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Reads all pages as the route does, without a remembered search.
async fn read(node: &Node, position: Position) -> Result<Duration> {
    let (scans, trees) = (Scans::new(Arc::clone(node.host())), CauseTrees::default());
    let (start, mut after, mut found) = (Instant::now(), Offset::ZERO, 0);
    loop {
        let (node, trees) = (node.clone(), trees.clone());
        let scan = move |budget| async move { trees.read(&node, position, after, &budget).await };
        let page = scans.run(scan).await??.ok().context("the position is wrong")?;
        found += page.effects.len() as u64;
        let Some(next) = page.next else { break };
        after = next.parse::<Position>()?.offset;
    }
    ensure!(found == TREE_EFFECTS, "the tree has {found} effects");
    Ok(start.elapsed())
}
