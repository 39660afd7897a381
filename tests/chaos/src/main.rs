//! `cargo xtask chaos`: injects faults into real processes and checks the histories of their
//! clients.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "prints the report")]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use catga_chaos::{
    Backend, Counts, CountsFile, Drill, Growth, Load, Outcome, Plan, Report, Soak, Trial,
    Violation, Workload, WorkloadCounts, run, serve_node,
};
use catga_check::current_commit;
use clap::builder::ArgPredicate::IsPresent;
use clap::{ArgGroup, Parser, ValueEnum, value_parser};
use tokio::signal::unix::{SignalKind, signal};

/// Exit code for a failure of the harness.
const NO_VERDICT: u8 = 3;
/// In a run of at least this duration, each kind of fault must happen.
const LONG: Duration = Duration::from_secs(150);
/// The options that would have no effect on a drill.
const NOT_FOR_DRILLS: [&str; 12] = [
    "service",
    "minutes",
    "nodes",
    "seed",
    "clients",
    "counts",
    "former",
    "proxies",
    "all",
    "lie",
    "over",
    "segment_kib",
];

/// Injects faults into an order cluster and checks the histories of its clients.
///
/// `--workload` runs a service with sagas, a table and compaction instead, on any backend.
/// `--soak` places millions of orders or sagas without faults, and checks that the nodes' resources level off.
/// Without either, `cargo xtask chaos --over nats` runs the distributed cluster.
///
/// `cargo xtask chaos --upgrade-from COMMIT` builds the program of that commit for `--former`.
///
/// `--drill` causes a disaster instead, recovers as the manual says, and compares each acknowledged order.
///
/// `cargo xtask chaos --binaries DIR` builds nothing, and runs the programs in that directory.
///
/// Exit code: 0 if all checks pass, 1 if one fails or is undecided, 2 for wrong options, 3 if the harness fails.
#[derive(Debug, Parser)]
#[command(allow_negative_numbers = true)]
#[command(group(
    ArgGroup::new("service")
        .args(["workload", "soak"])
        .conflicts_with_all(["nodes", "program", "former", "proxies", "all"])
))]
struct Options {
    /// Duration of the faults [default: 2]. It lets a soak end by time, and not by its number of orders
    #[arg(long, value_parser = minutes)]
    minutes: Option<f64>,
    /// Number of nodes
    #[arg(long, default_value = "3", value_parser = ["3", "5"])]
    nodes: String,
    /// Seed of all random choices [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of clients; a soak has 512
    #[arg(long, default_value_t = 16, default_value_if("soak", IsPresent, "512"))]
    #[arg(value_parser = value_parser!(u16).range(1..=1000))]
    clients: u16,
    /// Directory for runs, each in a directory of its own, and for the total counts of the order cluster
    #[arg(long, default_value = "target/chaos")]
    dir: PathBuf,
    /// Adds the counts of the run to those of its commit in this file
    #[arg(long, value_name = "FILE")]
    counts: Option<PathBuf>,
    /// Program of the nodes [default: `order-cluster` beside this one]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Begin with this earlier build of the program, and upgrade the nodes during the faults
    #[arg(long, value_name = "PROGRAM")]
    former: Option<PathBuf>,
    /// Connect the nodes through proxies instead of network namespaces: proxies can delay, trickle
    /// and reset; this is the default where namespaces are not allowed
    #[arg(long)]
    proxies: bool,
    /// Fail if any kind of fault is impossible here
    #[arg(long)]
    all: bool,
    /// Add a false acknowledgement to the history: the run must fail
    #[arg(long, hide = true)]
    lie: bool,
    /// Run a service with sagas, a table, forgetting and compaction
    #[arg(long)]
    workload: bool,
    /// Place orders without pauses or faults, and measure memory, threads, descriptors and files [default: orders]
    #[arg(long, value_name = "LOAD", num_args = 0..=1, default_missing_value = "orders")]
    soak: Option<Load>,
    /// End the soak after this many orders or sagas, in place of its full count
    #[arg(long, value_name = "N", requires = "soak", conflicts_with_all = ["minutes", "workload"])]
    orders: Option<u32>,
    /// Let the leader leak this much heap with each order: the soak must fail
    #[arg(long, hide = true, value_name = "BYTES", requires = "soak")]
    #[arg(num_args = 0..=1, default_missing_value = "50")]
    leak: Option<usize>,
    /// Where the journal of the workload is
    #[arg(long, default_value = "raft", requires = "service")]
    over: Backend,
    /// Size of the workload's history segments; a soak has 8192
    #[arg(long, value_name = "KIB", requires = "service")]
    #[arg(default_value_t = 128, default_value_if("soak", IsPresent, "8192"))]
    #[arg(value_parser = value_parser!(u32).range(2..=65_536))]
    segment_kib: u32,
    /// Run this drill, or all. `database` and `dump` run the `own-database` beside the program of the nodes
    #[arg(long, value_name = "NAME", conflicts_with_all = NOT_FOR_DRILLS)]
    drill: Option<Option<Drill>>,
    /// Be a node of the workload
    #[arg(long, hide = true, requires = "service")]
    node: bool,
    /// Exit when standard input closes
    #[arg(long, hide = true, requires = "node")]
    with_parent: bool,
}

impl Options {
    fn trial(&self) -> Trial {
        let Some(load) = self.soak else { return Trial::Faults };
        let orders = self.minutes.is_none().then(|| self.orders.unwrap_or(load.full_count()));
        Trial::Soak(Soak { load, orders, leak_bytes: self.leak.unwrap_or(0) })
    }

    fn minutes(&self) -> f64 {
        self.minutes.unwrap_or(2.0)
    }
}

fn minutes(text: &str) -> Result<f64, &'static str> {
    let minutes = text.parse().ok().filter(|minutes| (0.0..=10_080.0).contains(minutes));
    minutes.ok_or("expected a number from 0 to 10080, which is a week")
}

#[tokio::main]
async fn main() -> ExitCode {
    let options = Options::parse();
    if options.node {
        let served = Box::pin(be_node(&options)).await;
        return served.inspect_err(|error| eprintln!("error: {error}")).map_or(1, |()| 0).into();
    }
    let done = tokio::select! {
        done = Box::pin(perform(&options)) => done,
        stopped = stopped() => stopped.and_then(|()| Err(anyhow::anyhow!("interrupted"))),
    };
    done.unwrap_or_else(|error| {
        eprintln!("error: the harness failed: {error:#}");
        ExitCode::from(NO_VERDICT)
    })
}

async fn be_node(options: &Options) -> catga::Result<()> {
    if options.with_parent {
        catga_fleet::end_with_parent()?;
    }
    serve_node(options.over, options.trial(), u64::from(options.segment_kib) << 10).await
}

/// Completes on a signal to stop, so that networks and mounts are removed before the exit.
async fn stopped() -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        _ = terminate.recv() => {}
        _ = hang_up.recv() => {}
    }
    Ok(())
}

async fn perform(options: &Options) -> Result<ExitCode> {
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
    let program = match &options.program {
        Some(program) => program.clone(),
        None => std::env::current_exe()?.with_file_name("order-cluster"),
    };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
    let dir = std::path::absolute(&options.dir)?;
    if let Some(drill) = options.drill {
        let program = std::path::absolute(program)?;
        return run_drills(drill, &program, &dir.join(format!("{now}-drills"))).await;
    }
    if options.workload || options.soak.is_some() {
        return run_workload(options, dir.join(format!("{now}-{seed}")), seed).await;
    }
    let plan = Plan {
        program: std::path::absolute(program)?,
        former: options.former.as_ref().map(std::path::absolute).transpose()?,
        dir: dir.join(format!("{now}-{seed}")),
        nodes: options.nodes.parse().context("read the number of nodes")?,
        clients: options.clients.into(),
        faults: Duration::from_secs_f64(options.minutes() * 60.0),
        seed,
        proxies: options.proxies,
        lie: options.lie,
    };
    std::fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    let paths = [Some(dir.join("counts.json")), options.counts.clone()];
    let open = |path: &PathBuf| CountsFile::<Counts>::open(path, current_commit());
    let files = paths.iter().flatten().filter(|_| !plan.lie).map(open);
    let files = files.collect::<Result<Vec<_>>>()?;
    println!("{} nodes, seed {seed}, faults for {:?}", plan.nodes, plan.faults);
    println!("writing to {}", plan.dir.display());
    let report = run(&plan).await?;
    println!("{report}");
    std::fs::write(plan.dir.join("report.txt"), report.to_string()).context("write the report")?;
    files.iter().try_for_each(|file| file.change(|sum| *sum += report.counts))?;
    Ok(exit_code(&report, &plan, options))
}

/// Runs the `chosen` drill, or all. A failed drill does not keep the later ones from running.
async fn run_drills(chosen: Option<Drill>, program: &Path, dir: &Path) -> Result<ExitCode> {
    let drills = match chosen {
        Some(drill) => vec![drill],
        None => Drill::value_variants().to_vec(),
    };
    let mut failed = Vec::new();
    for drill in drills {
        let dir = dir.join(drill.to_string());
        println!("the drill `{drill}`\nwriting to {}", dir.display());
        let report = drill.run(program, &dir).await?;
        println!("{report}");
        if !report.is_success() {
            failed.push(drill);
        }
    }
    if failed.is_empty() {
        println!("all checks passed");
        return Ok(ExitCode::SUCCESS);
    }
    println!("FAILED; the run is in {}", dir.display());
    for drill in failed {
        println!("  run again: cargo xtask chaos --drill {drill}");
    }
    Ok(ExitCode::FAILURE)
}

async fn run_workload(options: &Options, dir: PathBuf, seed: u64) -> Result<ExitCode> {
    let Options { clients, over, segment_kib, lie, .. } = *options;
    let minutes = options.minutes();
    let workload = Workload {
        program: std::env::current_exe()?,
        dir,
        backend: over,
        trial: options.trial(),
        clients: clients.into(),
        segment_bytes: u64::from(segment_kib) << 10,
        lasts: Duration::from_secs_f64(minutes * 60.0),
        seed,
        lie,
    };
    let open = |path| CountsFile::<WorkloadCounts>::open(path, current_commit());
    let counts = options.counts.as_deref().map(open).transpose()?;
    let dir = workload.dir.display();
    let trial = match workload.trial {
        Trial::Faults => format!("--workload --minutes {minutes}"),
        Trial::Soak(Soak { load, orders: None, .. }) => {
            format!("--soak {load} --minutes {minutes}")
        }
        Trial::Soak(Soak { load, orders: Some(orders), .. }) => {
            format!("--soak {load} --orders {orders}")
        }
    };
    let arguments = format!(
        "{trial} --over {over} --clients {clients} --segment-kib {segment_kib} --seed {seed}"
    );
    println!("running {arguments}\nwriting to {dir}");
    let (outcome, failure) = match workload.run().await {
        Ok(outcome) => {
            print_outcome(&outcome);
            let failure = failure_in(&outcome, workload.lasts);
            (outcome, failure)
        }
        Err(error) => (Outcome::default(), Some(error.downcast::<Violation>()?.to_string())),
    };
    match &failure {
        None => println!("all checks passed"),
        Some(failure) => println!(
            "{failure}\nFAILED; the run is in {dir}\n  run again: cargo xtask chaos {arguments}"
        ),
    }
    if let Some(counts) = counts.filter(|_| !lie && options.leak.is_none()) {
        counts.change(|sum| sum.add(&workload, &outcome, failure.is_some()))?;
    }
    Ok(if failure.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn print_outcome(Outcome { happened, left_out, growth, .. }: &Outcome) {
    if !growth.is_empty() {
        println!("{}", Growth::HEADING);
    }
    growth.iter().for_each(|row| println!("{row}"));
    happened.iter().for_each(|(name, count)| println!("{name:>24} {count}"));
    left_out.iter().for_each(|(name, why)| println!("{name} were left out: {why}"));
}

fn failure_in(outcome: &Outcome, lasts: Duration) -> Option<String> {
    let Outcome { happened, growth, unforgotten, .. } = outcome;
    if !growth.iter().all(Growth::is_allowed) {
        return Some("a resource does not level off; samples.csv has its course".to_owned());
    }
    if *unforgotten > 0 {
        return Some(format!("forgetting has stalled: about {unforgotten} orders are left"));
    }
    // A soak that ends by its number of orders has lasted as long as they took.
    let lasts = happened.get("seconds").map_or(lasts, |seconds| Duration::from_secs(*seconds));
    let missing: Vec<_> = happened.iter().filter(|it| *it.1 == 0).map(|it| it.0).collect();
    (lasts >= LONG && !missing.is_empty()).then(|| format!("never happened: {missing:?}"))
}

fn exit_code(report: &Report, plan: &Plan, options: &Options) -> ExitCode {
    let (missing, skipped) = (report.missing(), report.skipped());
    let untested = plan.faults >= LONG && !missing.is_empty();
    if untested {
        println!("never happened: {}", missing.join(", "));
    }
    let lacking = options.all && !skipped.is_empty();
    if lacking {
        println!("impossible here: {skipped:?}");
    }
    if report.is_success() && !untested && !lacking {
        println!("all checks passed");
        return ExitCode::SUCCESS;
    }
    let Options { nodes, clients, .. } = options;
    let minutes = options.minutes();
    let (seed, dir) = (plan.seed, plan.dir.display());
    let proxies = if plan.proxies { " --proxies" } else { "" };
    let former = plan.former.iter().map(|program| format!(" --former {}", program.display()));
    let former: String = former.collect();
    println!(
        "FAILED; the run is in {dir}\n  check again: cargo run -p catga-check -- {dir}\n  \
         run again:   cargo xtask chaos --minutes {minutes} --nodes {nodes} --clients {clients} \
         --seed {seed}{proxies}{former}"
    );
    ExitCode::FAILURE
}
