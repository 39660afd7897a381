//! Starts the order service: a cluster of three processes ([`runner`]), or one node ([`node`]).

#[cfg(test)]
mod deployments;
mod members;
mod node;
mod options;
mod runner;
mod settings;

use std::error::Error;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::thread::available_parallelism;

use catga::host::Severity;
use catga::tools::doctor;
use catga::{Catga, DataDir, Environment};
use catga_cli::{Output, Program, parse_arguments, print_checks};
use catga_fleet::finish;
use clap::CommandFactory;
use order_cluster::CLUSTER;
use order_cluster::service::{Orders, readers};
use tokio::runtime::{Builder, Runtime};

use crate::node::{NodeOptions, Storage};
use crate::options::{Options, Task};
use crate::runner::Runner;

fn main() -> ExitCode {
    match runtime() {
        Ok(runtime) => runtime.block_on(async { finish(run().await) }),
        Err(error) => finish(Err(error)),
    }
}

/// Creates the same runtime as `#[tokio::main]`, which panics if TOKIO_WORKER_THREADS is blank.
fn runtime() -> Result<Runtime, Box<dyn Error>> {
    let expected = "it must be a number of threads, such as 4";
    let variables = Environment::of_process();
    let threads = variables.parse::<NonZeroUsize>("TOKIO_WORKER_THREADS", expected)?;
    let threads = threads.or_else(|| available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    Ok(Builder::new_multi_thread().worker_threads(threads).enable_all().build()?)
}

async fn run() -> Result<ExitCode, Box<dyn Error>> {
    match parse_arguments::<Options>().task()? {
        Task::Operate(command) => {
            let program = Program::new("order-cluster", CLUSTER).completing(Options::command());
            let program = program
                .reading(readers())
                .rehearsing(|| Catga::builder().service(|n| Orders { book: n.projection() }));
            Ok(command.run(&program).await)
        }
        Task::Doctor(task, output) => check_machine(*task, output).await,
        Task::RunNode(options) => node::serve(options).await,
        Task::RunAll(runner) => runner::run(runner).await,
        Task::Demo(demo) => catga_crash_test::demo(demo).await,
    }
}

/// Checks whether the nodes of `task` can run on this machine.
async fn check_machine(task: Task, output: Output) -> Result<ExitCode, Box<dyn Error>> {
    let (mut checks, dir, settings) = match task {
        Task::RunNode(NodeOptions {
            storage: Storage::Cluster(member, data), settings, ..
        }) => {
            let cluster = member.cluster(data.dir(), settings.variables())?;
            (doctor(&cluster).await, data.path, settings)
        }
        Task::RunNode(NodeOptions { storage: Storage::Disk(data), settings, .. }) => {
            (doctor(&data.dir()).await, data.path, settings)
        }
        // All nodes share this disk, and need no name resolution.
        Task::RunAll(Runner { dir, members, tls, settings }) => {
            let mut checks = doctor(&DataDir::new(&dir)).await;
            for mut member in members.all() {
                member.tls.clone_from(&tls);
                let data = DataDir::new(dir.join(&member.name));
                let cluster = member.cluster(data, settings.variables())?;
                let mut own = doctor(&cluster).await;
                own.retain(|check| check.severity == Severity::Error && !checks.contains(check));
                checks.extend(own);
            }
            (checks, dir, settings)
        }
        _ => return Err("a node without storage has no requirements to check".into()),
    };
    checks.extend(settings.check_backups(&dir).await);
    Ok(if print_checks(&checks, output)? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
