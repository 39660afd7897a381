//! The cold start of the program of `docs/operate/serverless.md`: a node without a disk, whose journal is in JetStream.

use std::env;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga::host::{Host, TokioHost};
use catga::{Catga, Nats, OnServers};
use rustix::process::{Pid, Signal, kill_process};
use tokio::runtime::{Builder, Runtime};

use super::measurement;
use crate::edge::connection::Connection;
use crate::edge::{load, requests};
use crate::harness::{Figures, Options, Row, take_turns};
use crate::orders::{self, CreateOrder};

const CASES: [&str; 2] = ["function/new", "function/history"];

/// How often the Lambda Web Adapter asks whether the program is ready.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

/// Runs an instance.
pub(crate) fn serve() -> Result<()> {
    catga_fleet::end_with_parent()?;
    Runtime::new()?.block_on(async {
        let name = format!("function-{:016x}", TokioHost::current().random());
        let builder = orders::with_service(Catga::builder()).name(name).nats(Nats::from_env()?);
        Ok(catga::serve(builder.start().await?, orders::routes()).await?)
    })
}

/// Measures starts from zero instances: with a journal of a few orders, and with a longer one.
pub(super) fn rows(options: &Options) -> Result<Vec<Row>> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut rows = Vec::new();
    for (case, history) in CASES.into_iter().zip([0, options.pick(10_000, 100_000)]) {
        if !options.wants_case(case, None) {
            continue;
        }
        let nats = catga_servers::Nats::start("")?;
        let events = runtime.block_on(fill(&nats.url(), history))?;
        let round = || {
            let (instance, took) = runtime.block_on(FunctionProcess::start(&nats.url()))?;
            instance.stop()?;
            let ms = Some(took.as_secs_f64() * 1e3);
            Ok(Figures { ms, events: Some(events), ..Figures::default() })
        };
        rows.extend(take_turns(options, options.pick(3, 9), vec![measurement(case, round)])?);
    }
    Ok(rows)
}

/// Creates the journal with at least so many orders, and returns their number.
async fn fill(nats: &str, orders: u64) -> Result<u64> {
    let (instance, _) = FunctionProcess::start(nats).await?;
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
    async fn start(nats: &str) -> Result<(Self, Duration)> {
        let address = SocketAddr::from(([127, 0, 0, 1], catga_fleet::free_port(1)));
        let mut command = Command::new(env::current_exe()?);
        command.arg("function").env("PORT", address.port().to_string()).env("Nats__Url", nats);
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
