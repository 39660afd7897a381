//! An example: two API nodes and a worker that share one journal in NATS, Redis, PostgreSQL or MongoDB.
//!
//! The application:
//! - [`messages`] has the commands and the queries.
//! - [`order`] has the events, the aggregate and the table.
//! - [`service`] has the handlers, the subscribers and the routes.
//! - [`node`] starts one node, and chooses its servers.
//!
//! What runs it on this machine:
//! - [`servers`] starts private servers, and [`processes`] starts the three nodes.
//! - [`runner`] keeps both running until Ctrl-C.
//! - [`demo`] kills them while clients order, and then counts the orders.

mod demo;
mod messages;
mod node;
mod order;
mod processes;
mod runner;
mod servers;
mod service;

use std::io::{Write, stderr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use clap::{ArgGroup, Parser, value_parser};

use crate::demo::Plan;
use crate::node::{Over, Role};

/// Runs two API nodes and a worker, each in a process of its own.
///
/// They use the servers of Nats__Url, Redis__Connection, Postgres__Connection or Mongo__Connection. If such a variable
/// is not set, a private server is started.
#[derive(Parser)]
#[command(
    after_help = "`distributed-cluster help` lists the commands for operators, such as `status`."
)]
#[command(group = ArgGroup::new("test").conflicts_with_all(["port", "dir", "role"]))]
struct Options {
    /// The servers that the nodes use
    #[arg(long, ignore_case = true, default_value = "nats")]
    over: Over,
    /// The first of three ports
    #[arg(long, default_value_t = 5001, value_parser = value_parser!(u16).range(1..=65_533))]
    port: u16,
    /// The directory for the data and the logs
    #[arg(long, default_value = "data/distributed-cluster")]
    dir: PathBuf,
    /// Kill nodes and private servers under load, then count the orders on each node
    #[arg(long, group = "test")]
    demo: bool,
    /// How often the demo kills the leading node [default: 5]
    #[arg(long, value_name = "N", requires = "test", conflicts_with = "chaos")]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    kills: Option<u16>,
    /// As --demo, with random faults of nodes and NATS servers
    #[arg(long, group = "test")]
    chaos: bool,
    /// The duration of the random faults [default: 2]
    #[arg(long, value_name = "N", requires = "test", conflicts_with = "demo", value_parser = parse_minutes)]
    minutes: Option<Duration>,
    /// The seed of the random faults [default: random]
    #[arg(long, requires = "test", conflicts_with = "demo")]
    seed: Option<u64>,
    /// The number of clients of --demo and --chaos
    #[arg(long, value_name = "N", default_value_t = 16, requires = "test")]
    #[arg(value_parser = value_parser!(u16).range(1..=1_000))]
    clients: u16,
    /// Run only one node. It reads NODE_ID, PORT, DATA_DIR and the variables of its servers
    #[arg(long, ignore_case = true, conflicts_with_all = ["port", "dir"])]
    role: Option<Role>,
    /// Exit when standard input closes
    #[arg(long, hide = true)]
    with_parent: bool,
}

/// mimalloc is faster than the system's allocator, which also keeps tens of megabytes that a busy node has freed. Debug
/// builds leave mimalloc out, because it is slower when not optimized.
#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// Otherwise cargo reports the dependency as unused.
#[cfg(debug_assertions)]
use mimalloc as _;

#[tokio::main]
async fn main() -> ExitCode {
    // If the arguments name a command for operators, such as `status`, this runs it and exits.
    catga_cli::run_operator_command().await;

    let Err(error) = Box::pin(run(Options::parse())).await else { return ExitCode::SUCCESS };
    // Print the error without a backtrace, because the runner shows only the last lines of a node that has failed.
    let _ = writeln!(stderr(), "error: {error:#}");
    ExitCode::FAILURE
}

async fn run(options: Options) -> Result<()> {
    if options.with_parent {
        catga_fleet::end_with_parent()?;
    }
    let Options { over, clients, .. } = options;
    ensure!(cfg!(feature = "mongodb") || over != Over::Mongodb, node::WITHOUT_MONGODB);

    if let Some(role) = options.role {
        Box::pin(node::serve(role, over)).await.map_err(|error| anyhow!("{error}"))
    } else if options.demo {
        demo::run(over, clients, Plan::Demo { kills: options.kills.unwrap_or(5) }).await
    } else if options.chaos {
        ensure!(over == Over::Nats, "--chaos runs over NATS only: use --demo for other servers");
        let duration = options.minutes.unwrap_or(Duration::from_secs(120));
        let seed = options.seed.unwrap_or_else(|| fastrand::u64(..));
        demo::run(over, clients, Plan::Chaos { duration, seed }).await
    } else {
        runner::run(over, &options.dir, options.port).await
    }
}

/// Parses the value of `--minutes`, which may have a fraction.
fn parse_minutes(text: &str) -> Result<Duration, &'static str> {
    let minutes = text.trim().parse::<f64>().ok().filter(|minutes| *minutes > 0.0);
    let duration = minutes.and_then(|minutes| Duration::try_from_secs_f64(minutes * 60.0).ok());
    duration.ok_or("it must be a positive number, such as 5 or 0.5")
}
