//! A node on disk that is offered ten times the commands that it can complete, with the default limits.

mod open_loop;
mod service;

use std::time::Duration;

use anyhow::Result;
use catga::{Catga, Command, Node, OnDisk};
use harness::load::{self, Writer};
use harness::{Figures, Goal, Options, Report, Row, folder};
use tokio::runtime::Builder;

use self::open_loop::Outcome;
use self::service::{CONNECTIONS, PooledOrders};
use crate::orders::{CreateOrder, PAYLOAD_BYTES, WaitOrder, slow};

/// The offered load, in peaks.
const FACTOR: f64 = 10.0;

/// The clients that find the peak.
const CLIENTS: usize = 256;

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let notes = vec![
        format!(
            "pool: each handler holds one of {CONNECTIONS} connections for {:?}. cpu: handlers only record an order.",
            slow::WAIT
        ),
        "The callers are tasks of the node's process, and share its cores. Each row is one round."
            .to_owned(),
    ];
    let payload_bytes = Some(PAYLOAD_BYTES);
    let mut report =
        Report { bench: "overload", payload_bytes, rows: Vec::new(), goals: Vec::new(), notes };
    case(options, &mut report, "pool", || WaitOrder { order: CreateOrder::sample(7) })?;
    case(options, &mut report, "cpu", || CreateOrder::sample(7))?;
    report.publish()
}

fn case<C: Command>(
    options: &Options,
    report: &mut Report,
    name: &str,
    command: fn() -> C,
) -> Result<()> {
    if !options.wants_case(name, None) {
        return Ok(());
    }
    let dir = tempfile::tempdir_in(folder()?)?;
    let seconds = |quick, full| Duration::from_secs(options.pick(quick, full));
    let (peak, outcome) = Builder::new_multi_thread().enable_all().build()?.block_on(async {
        let builder = Catga::builder().data_dir(dir.path()).service(|_| PooledOrders::new());
        let node = builder.start().await?;
        let clients: Vec<_> = (0..CLIENTS).map(|_| Client(node.clone(), command)).collect();
        let peak = load::run(&clients, seconds(3, 10)).await?;
        let rate = FACTOR * peak.ops_per_s.unwrap_or_default();
        // The node rejects commands only after the first ones were late.
        let times = (seconds(22, 25), seconds(7, 30));
        let outcome = tokio::spawn(open_loop::run(node.clone(), command, rate, times)).await??;
        node.shutdown().await;
        anyhow::Ok((peak, outcome))
    })?;
    add(report, name, peak, outcome);
    Ok(())
}

fn add(report: &mut Report, case: &str, peak: Figures, outcome: Outcome) {
    let Outcome { offered, done, rejected, failed, memory_growth } = outcome;
    let of_peak = |it: &Figures| it.ops_per_s.unwrap_or(0.0) / peak.ops_per_s.unwrap_or(0.0);
    let rejected_ms = rejected.p99_us.unwrap_or(0.0) / 1e3;
    report.goals.extend([
        Goal::at_least(case, "done", "of the peak", of_peak(&done), 0.9),
        Goal::at_most(case, "rejected", "p99 ms", rejected_ms, 5.0),
    ]);
    // Only here are calls left over, which a node must not pile up. `growth` measures the memory for stored orders.
    if case == "pool" {
        let what = "memory at the end, of the beginning";
        report.goals.push(Goal::at_most(case, "done", what, memory_growth, 1.25));
    }
    let all = [
        ("peak", peak),
        ("offered", offered),
        ("done", done),
        ("rejected", rejected),
        ("failed", failed),
    ];
    report.rows.extend(all.map(|(subject, figures)| Row {
        case: case.to_owned(),
        subject,
        clients: None,
        figures: Figures { ns_per_op: None, ..figures },
        rounds: 1,
        spread: 0.0,
        settings: "",
    }));
}

/// Waits for each answer before it sends the next command.
struct Client<C>(Node, fn() -> C);

impl<C> Clone for Client<C> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), self.1)
    }
}

impl<C: Command> Writer for Client<C> {
    async fn write(&mut self) -> Result<()> {
        let answer = self.0.send(self.1()).await;
        answer.map(drop).map_err(|failure| anyhow::anyhow!("{failure}"))
    }
}
