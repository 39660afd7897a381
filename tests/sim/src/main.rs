//! Runs many seeds, each in its own process, and prints their coverage.
//!
//! `cargo xtask sim --seeds N --from S`

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "prints the results of the runs")]

mod campaign;
mod counts;
mod detection;
mod process;

use anyhow::Result;
use catga_sim::{Failpoint, Log, Nodes, Plan, run};
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, value_parser};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Runs simulated nodes.
///
/// Exit code: 0 if all seeds pass, 2 for wrong options, and otherwise 1. With --bug and without --seed, 0 means that a
/// seed has detected the bug.
#[derive(Clone, Debug, Parser)]
pub(crate) struct Options {
    /// Number of seeds to run
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..))]
    seeds: u64,
    /// Number of nodes: 1, or 3 that form a cluster; --workload has --log instead
    #[arg(long, default_value_t = 3, value_parser = nodes)]
    nodes: u8,
    /// Runs every durable feature in place of the order service; each seed draws some of them, and a log
    #[arg(long, conflicts_with_all = ["nodes", "sagas"])]
    workload: bool,
    /// With --workload: the log of all runs
    #[arg(long, requires = "workload", conflicts_with_all = ["nodes", "sagas"])]
    log: Option<Log>,
    /// Runs only the sagas, sends and schedule of the workload, on Raft
    #[arg(long, conflicts_with = "nodes")]
    sagas: bool,
    /// Runs three applications that call each other, for at least 40 simulated seconds
    #[arg(long, conflicts_with_all = ["nodes", "sagas", "workload"])]
    applications: bool,
    /// Moves money between up to 16 shards, for at least 40 simulated seconds
    #[arg(long, conflicts_with_all = ["nodes", "sagas", "workload", "applications", "failpoints"])]
    shards: bool,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Minimum simulated time of each run, in milliseconds
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(..=3_600_000))]
    ticks: u64,
    /// Number of parallel runs; default: one per core
    #[arg(long)]
    jobs: Option<std::num::NonZeroUsize>,
    /// Failpoint to activate, such as ack-before-quorum; an unknown name lists all
    #[arg(long, value_parser = bug)]
    bug: Option<Failpoint>,
    /// Activates each failpoint, searches for the first seed that detects it, and writes the results to this file;
    /// --sagas, --workload and --applications select their own failpoints
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["seed", "seeds", "from", "bug"])]
    failpoints: Option<std::path::PathBuf>,
    /// Adds the coverage of the runs to this file, which may have other seeds of the same commit and scenario; not
    /// with --bug
    #[arg(long, conflicts_with_all = ["seed", "bug", "failpoints"])]
    counts: Option<std::path::PathBuf>,
    /// Runs one seed in this process and prints its result
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// With --seed: prints the trace
    #[arg(long, requires = "seed", conflicts_with_all = ["seeds", "from", "failpoints"])]
    lines: bool,
    /// With --seed: prints one line of JSON
    #[arg(long, requires = "seed", hide = true)]
    json: bool,
}

impl Options {
    /// Returns the command line arguments that select this scenario.
    fn scenario(&self) -> String {
        match self.log {
            Some(log) => format!("--workload --log {}", log.name()),
            None if self.workload => "--workload".to_owned(),
            None if self.applications => "--applications".to_owned(),
            None if self.shards => "--shards".to_owned(),
            None if self.sagas => "--sagas".to_owned(),
            None => format!("--nodes {}", self.nodes),
        }
    }
}

fn nodes(text: &str) -> Result<u8, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        _ => Err("the number of nodes must be 1 or 3".to_owned()),
    }
}

fn bug(name: &str) -> Result<Failpoint, String> {
    let known = |bug: &Failpoint| bug.name() == name;
    detection::all().find(known).ok_or_else(|| {
        let names: Vec<_> = detection::all().map(Failpoint::name).collect();
        format!("unknown failpoint; known are {}", names.join(", "))
    })
}

fn main() -> Result<()> {
    let options = Options::parse();
    let has_calls = options.applications || options.shards;
    if let Some(bug) = options.bug
        && Failpoint::OF_CALLS.contains(&bug) != has_calls
    {
        let word = if has_calls { "with" } else { "without" };
        let why = format!(
            "the failpoint {} is not detected {word} --applications or --shards",
            bug.name()
        );
        Options::command().error(ErrorKind::ArgumentConflict, why).exit();
    }
    if let Some(bug) = options.bug.filter(|_| !options.workload) {
        let needs_sagas = detection::of_sagas(bug).is_some() && !options.sagas;
        if needs_sagas || detection::of_workload(bug).is_some() {
            let option = if needs_sagas { "--sagas" } else { "--workload" };
            let why = format!("the failpoint {} has no effect without {option}", bug.name());
            Options::command().error(ErrorKind::MissingRequiredArgument, why).exit();
        }
    }
    if let Some(out) = &options.failpoints {
        return detection::run(&options, out);
    }
    let Some(seed) = options.seed else {
        return campaign::run(&options);
    };
    if options.lines {
        let filter = EnvFilter::builder().with_default_directive(LevelFilter::INFO.into());
        tracing_subscriber::fmt()
            .with_env_filter(filter.from_env_lossy())
            .with_writer(std::io::stderr)
            .without_time()
            .init();
    }
    let nodes = match options.nodes {
        1 => Nodes::One,
        _ if options.workload => Nodes::Workload(options.log),
        _ if options.applications => Nodes::Applications,
        _ if options.shards => Nodes::Shards,
        _ if options.sagas => Nodes::ThreeWithSagas,
        _ => Nodes::Three,
    };
    let plan = Plan { seed, nodes, ticks: options.ticks, bug: options.bug, lines: options.lines };
    let run = run(plan);
    run.lines.iter().for_each(|line| println!("{line}"));
    if options.json {
        println!("{}", serde_json::to_string(&campaign::SeedResult::from(run))?);
        return Ok(());
    }
    run.trace_tail.iter().for_each(|line| println!("    {line}"));
    campaign::print(&run.coverage);
    println!("{:>24} {:016x}", "trace", run.trace);
    match run.violation {
        None => Ok(()),
        Some(violation) => Err(anyhow::anyhow!("seed {seed}: {violation}")),
    }
}
