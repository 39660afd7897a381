//! The cold start of the two kinds of functions in `docs/operate/serverless.md`.

use std::env;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga::host::{Host, TokioHost};
use catga::status::Survives;
use catga::{Catga, Nats, OnServers};
use harness::connection::Connection;
use harness::{Figures, Measurement, Options, Row, take_turns};
use rustix::process::{Pid, Signal, kill_process};
use tokio::runtime::Runtime;

use super::measurement;
use crate::edge::{load, requests};
use crate::orders::{self, CreateOrder};
use crate::services::callee::{Callee, start_client};

const CASES: [&str; 2] = ["function/new", "function/history"];

/// How often the Lambda Web Adapter asks whether the program is ready.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

/// The two kinds of function.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Subject {
    /// It has no journal, and calls the order service.
    Client,
    /// It is a node of the order service, whose journal is in JetStream.
    Member,
}

impl Subject {
    fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Member => "member",
        }
    }
}

/// Runs an instance.
pub(crate) fn serve(subject: Subject) -> Result<()> {
    catga_fleet::end_with_parent()?;
    Runtime::new()?.block_on(async {
        let node = match subject {
            Subject::Client => start_client(&env::var("Nats__Url")?).await?,
            Subject::Member => {
                let name = format!("function-{:016x}", TokioHost::current().random());
                let builder = orders::with_service(Catga::builder()).name(name);
                let nats = Nats::from_variables(&catga::Environment::of_process())?;
                builder.nats(nats.app("catga")).durability_min(Survives::ProcessEnd).start().await?
            }
        };
        Ok(catga::serve(node, orders::routes()).await?)
    })
}

/// Measures starts from zero instances: with a journal of a few orders, and with a longer one.
pub(super) fn rows(options: &Options) -> Result<Vec<Row>> {
    let runtime = &Runtime::new()?;
    let mut rows = Vec::new();
    for (case, history) in CASES.into_iter().zip([0, options.pick(10_000, 100_000)]) {
        if !options.wants_case(case, None) {
            continue;
        }
        let callee = runtime.block_on(Callee::start(history))?;
        let nats = catga_servers::Nats::start("")?;
        let in_jetstream = runtime.block_on(fill(&nats.url(), history))?;
        let subjects =
            [(Subject::Client, callee.url(), history), (Subject::Member, nats.url(), in_jetstream)];
        let measurements = subjects.map(|(subject, url, events)| {
            let round = move || {
                let (instance, took) = runtime.block_on(FunctionProcess::start(subject, &url))?;
                instance.stop()?;
                let ms = Some(took.as_secs_f64() * 1e3);
                Ok(Figures { ms, events: Some(events), ..Figures::default() })
            };
            Measurement { subject: subject.name(), ..measurement(case, round) }
        });
        rows.extend(take_turns(options, options.pick(3, 9), measurements.into())?);
        runtime.block_on(callee.stop());
    }
    Ok(rows)
}

/// Creates the journal in JetStream with at least so many orders, and returns their number.
async fn fill(nats: &str, orders: u64) -> Result<u64> {
    let (instance, _) = FunctionProcess::start(Subject::Member, nats).await?;
    let (mut placed, time) = (1, Duration::from_millis(200));
    while placed < orders {
        let start = Instant::now();
        let figures = load::run(instance.address, &order(), 64, time).await?;
        placed += (figures.ops_per_s.unwrap_or_default() * start.elapsed().as_secs_f64()) as u64;
    }
    instance.stop()?;
    Ok(placed)
}

fn order() -> Vec<u8> {
    requests::post("/orders", &CreateOrder::sample(7), None)
}

/// A process that ends with this one.
struct FunctionProcess {
    process: Child,
    address: SocketAddr,
}

impl FunctionProcess {
    /// Returns the time from exec until the first order is acknowledged.
    async fn start(subject: Subject, nats: &str) -> Result<(Self, Duration)> {
        let address = SocketAddr::from(([127, 0, 0, 1], catga_fleet::free_port(1)));
        let mut command = Command::new(env::current_exe()?);
        command.args(["function", subject.name()]);
        command.env("PORT", address.port().to_string()).env("Nats__Url", nats);
        let start = Instant::now();
        let mut process = command.env("DRAIN_WAIT", "0").stdin(Stdio::piped()).spawn()?;
        let probe = async || {
            Connection::open(address).await?.call(&requests::get("/readyz")).await.map(drop)
        };
        while probe().await.is_err() {
            ensure!(process.try_wait()?.is_none(), "the function has ended before it was ready");
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        Connection::open(address).await?.call(&order()).await?;
        Ok((Self { process, address }, start.elapsed()))
    }

    /// Stops it as the platforms do.
    fn stop(mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.process), Signal::TERM)?;
        // `wait` would close its input, and so end it before it has drained.
        let _input = self.process.stdin.take();
        let status = self.process.wait()?;
        ensure!(status.success(), "the function has ended with {status}");
        Ok(())
    }
}
