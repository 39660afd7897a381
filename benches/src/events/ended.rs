//! Many streams that end, are forgotten, and leave the disk.
//!
//! The node runs in a process of its own, so that its memory is its own.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Figures, Goal, Options, bytes_in, resident_mb};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::accounts::Deposit;
use super::carts::{ITEM_BYTES, Shop, run_within};
use super::{FILLERS, Results, fresh_dir, single_row};

const CASE: &str = "ended";

const ENDING: &str = "ending";
const FORGETTING: &str = "forgetting";
const COMPACTED: &str = "compacted";
const RESTART: &str = "restart";

/// The items of a cart.
const ITEMS: usize = 4;

/// Streams must be forgotten as fast as they can end.
const RATE_MIN: f64 = 1.0;
const RESIDENT_MB_MAX: f64 = 500.0;
const HISTORY_LEFT_MAX: f64 = 0.5;
const RESTART_MS_MAX: f64 = 1000.0;

/// Options of the process.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct EndedArgs {
    dir: PathBuf,
    streams: u64,
    /// The longest time that a step may take, in seconds.
    patience: u64,
}

/// What the process prints.
#[derive(Serialize, Deserialize)]
struct Measured {
    ending: Phase,
    forgetting: Phase,
    compacted: Phase,
    restart_ms: f64,
}

/// The time of a phase, and the sizes at its end.
#[derive(Serialize, Deserialize)]
struct Phase {
    seconds: f64,
    rss_mb: f64,
    disk_mb: f64,
    history_mb: f64,
}

/// Goes through all phases, and prints what it has measured.
pub(crate) fn run(args: &EndedArgs) -> Result<()> {
    let patience = Duration::from_secs(args.patience);
    let phase = |shop: &Shop, took: Duration| -> Result<Phase> {
        Ok(Phase {
            seconds: took.as_secs_f64(),
            rss_mb: resident_mb(std::process::id())?,
            disk_mb: bytes_in(&args.dir)? as f64 / 1e6,
            history_mb: bytes_in(&shop.history_dir())? as f64 / 1e6,
        })
    };
    let measured = run_within(4 * patience, async {
        let shop = Shop::start(&args.dir, patience).await?;
        let start = Instant::now();
        shop.fill(args.streams, ITEMS, 1).await?;
        let took = start.elapsed();
        let rss_mb = resident_mb(std::process::id())?;
        let (shop, _) = shop.restart().await?;
        let (ending, sealed) = (Phase { rss_mb, ..phase(&shop, took)? }, shop.sealed()?);
        let forgetting = phase(&shop, shop.forget().await?)?;

        let start = Instant::now();
        shop.begin_compaction();
        // Rewritten segments wait for checkpoints, each of which needs a new effect.
        let write = async || shop.node.send(Deposit { account: 0, cents: 1 }).await;
        shop.wait_until("all sealed segments are compacted", async || {
            write().await?;
            shop.has_compacted(&sealed)
        })
        .await?;
        let took = start.elapsed();
        shop.wait_until("the former files are removed", async || {
            write().await?;
            // The pause between two rounds of the compactor.
            shop.host.skip(Duration::from_secs(10));
            sleep(Duration::from_millis(500)).await;
            Ok(!shop.has_originals(&sealed)?)
        })
        .await?;
        let compacted = phase(&shop, took)?;

        let (shop, started) = shop.restart().await?;
        let start = Instant::now();
        shop.node.send(Deposit { account: 1, cents: 1 }).await?;
        let restart_ms = (started + start.elapsed()).as_secs_f64() * 1e3;
        shop.node.shutdown().await;
        Ok(Measured { ending, forgetting, compacted, restart_ms })
    })?;
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}

pub(super) fn measure(options: &Options) -> Result<Results> {
    if !options.wants_case(CASE, Some(FILLERS)) {
        return Ok(Results::default());
    }
    let (dir, (streams, patience)) = (fresh_dir()?, options.pick((100_000, 30), (1_000_000, 300)));
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("ended").arg(dir.path()).args([streams, patience].map(|it: u64| it.to_string()));
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.context("cannot start the process that ends streams")?;
    ensure!(output.status.success(), "the process that ends streams has failed: {}", output.status);
    let Measured { ending, forgetting, compacted, restart_ms } =
        serde_json::from_slice(&output.stdout)
            .context("cannot read what the process has measured")?;

    let rss_mb = ending.rss_mb.max(forgetting.rss_mb);
    let left = compacted.history_mb / ending.history_mb;
    let goals = [
        Goal::at_least(
            CASE,
            FORGETTING,
            "of ending",
            ending.seconds / forgetting.seconds,
            RATE_MIN,
        ),
        Goal::at_most(CASE, FORGETTING, "rss MB", rss_mb, RESIDENT_MB_MAX),
        Goal::at_most(CASE, COMPACTED, "of the history", left, HISTORY_LEFT_MAX),
        Goal::at_most(CASE, RESTART, "ms", restart_ms, RESTART_MS_MAX),
    ];
    let figures = |phase: &Phase| Figures {
        ops_per_s: Some(streams as f64 / phase.seconds),
        rss_mb: Some(phase.rss_mb),
        mb: Some(phase.disk_mb),
        seconds: Some(phase.seconds),
        ..Figures::default()
    };
    let rows = [
        (ENDING, figures(&ending)),
        (FORGETTING, figures(&forgetting)),
        (COMPACTED, figures(&compacted)),
        (RESTART, Figures { ms: Some(restart_ms), ..Figures::default() }),
    ];
    let note = format!(
        "ended: {streams} streams, each with {ITEMS} events of {ITEM_BYTES} bytes and its end. ops/s counts streams; MB is \
         the data directory, with its log. The restart follows a shutdown, and lasts until the first answer."
    );
    Ok(Results {
        rows: rows.map(|(subject, figures)| single_row(CASE, subject, FILLERS, figures)).into(),
        goals: goals.map(|goal| goal.clients(FILLERS)).into(),
        notes: vec![note],
    })
}
