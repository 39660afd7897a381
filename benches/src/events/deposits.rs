//! Many commands on one stream, beside as many on streams of their own.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use catga::Node;
use harness::{Figures, Goal, Measurement, Options, Recorder, Row, SharedLatency, take_turns};

use super::accounts::{self, Deposit};
use super::{CLIENTS, Results, fresh_dir};
use crate::journal::load::runtime;

const ONE_STREAM: &str = "one-stream";
const MANY_STREAMS: &str = "many-streams";

/// Where the journal is, with the name of the case.
#[derive(Clone, Copy, PartialEq)]
enum Storage {
    Memory,
    Disk,
}

impl Storage {
    fn case(self) -> &'static str {
        match self {
            Self::Memory => "deposit/memory",
            Self::Disk => "deposit/disk",
        }
    }
}

pub(super) fn measure(options: &Options) -> Result<Results> {
    let (rounds, time) = options.pick((3, 500), (5, 2000));
    let time = Duration::from_millis(time);
    let mut measurements = Vec::new();
    for storage in [Storage::Memory, Storage::Disk] {
        for clients in CLIENTS {
            for subject in [ONE_STREAM, MANY_STREAMS] {
                measurements.push(Measurement {
                    case: storage.case().to_owned(),
                    subject,
                    settings: "",
                    clients: Some(clients),
                    round: Box::new(move || deposits(storage, subject, clients, time)),
                });
            }
        }
    }
    let rows = take_turns(options, rounds, measurements)?;
    let note = "deposit: each command loads an account and deposits a cent: on the same account for all clients, or on \
                one of its own for each.";
    Ok(Results { goals: shares(&rows), rows, notes: vec![note.to_owned()] })
}

/// All clients on one stream must get half of what they get on streams of their own.
fn shares(rows: &[Row]) -> Vec<Goal> {
    let goal = |storage: Storage, clients: usize| {
        let ops = |subject| {
            let row = rows.iter().find(|row| {
                row.case == storage.case() && row.subject == subject && row.clients == Some(clients)
            });
            row.and_then(|row| row.figures.ops_per_s)
        };
        let ratio = ops(ONE_STREAM)? / ops(MANY_STREAMS)?;
        let goal = Goal::at_least(storage.case(), ONE_STREAM, "of many streams", ratio, 0.5);
        Some(goal.clients(clients))
    };
    let all = [Storage::Memory, Storage::Disk].into_iter();
    all.flat_map(|storage| [64, 256].into_iter().filter_map(move |clients| goal(storage, clients)))
        .collect()
}

fn deposits(storage: Storage, subject: &str, clients: usize, time: Duration) -> Result<Figures> {
    let runtime = runtime(2)?;
    let dir = fresh_dir()?;
    let start = async {
        match storage {
            Storage::Memory => accounts::start().await,
            Storage::Disk => accounts::start_on(dir.path()).await,
        }
    };
    let node = runtime.block_on(start).context("cannot start the node")?;
    let account = |client: usize| match subject {
        ONE_STREAM => 0,
        _ => client as u64,
    };
    let latency = SharedLatency::new();
    let run = |time: Duration| -> Result<()> {
        runtime.block_on(async {
            let until = Instant::now() + time;
            let clients = (0..clients).map(|client| {
                let recorder = latency.recorder();
                tokio::spawn(client_until(node.clone(), account(client), until, recorder))
            });
            for client in clients.collect::<Vec<_>>() {
                client.await??;
            }
            Ok(())
        })
    };
    run(time / 5)?;
    latency.take();
    let start = Instant::now();
    run(time)?;
    let (took, latency) = (start.elapsed(), latency.take());
    runtime.block_on(node.shutdown());
    Ok(Figures::of(latency.len(), took.as_secs_f64(), &latency))
}

async fn client_until(
    node: Node,
    account: u64,
    until: Instant,
    mut latency: Recorder,
) -> Result<()> {
    let mut last = 0;
    let mut start = Instant::now();
    while start < until {
        let balance = node.send(Deposit { account, cents: 1 }).await?;
        if balance <= last {
            bail!("the balance went from {last} to {balance} by a deposit");
        }
        last = balance;
        let end = Instant::now();
        latency.record(end - start);
        start = end;
    }
    Ok(())
}
