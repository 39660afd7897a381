//! Steps a second, beside plain commands and Restate.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use harness::{Figures, Measurement, Options, Row, take_turns};
use tokio::runtime::{Builder, Runtime};

use super::restate::{self, Restate};
use super::service::{PATH, RunSteps, STEPS};
use super::{CLIENTS, CLUSTER, HTTP, IN_PROCESS, size};
use crate::edge::{load, requests};
use crate::orders::CreateOrder;
use crate::process_cluster::{
    ControlRequest, Load, NodeProcess, ProcessCluster, Workload, directory,
};

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let runtime = &Builder::new_current_thread().enable_all().build()?;
    let (ms, rounds) = (size(options, [100, 500, 2_000]), options.pick(3, 5));
    let mut rows = Vec::new();
    for clients in CLIENTS {
        let [saga, plain] =
            [Workload::Saga, Workload::Write].map(|work| Load { work, clients, ms });
        let pair = [("catga", saga), ("plain", plain)];
        let measurements =
            pair.map(|(subject, load)| measurement(IN_PROCESS, subject, load, in_process));
        rows.extend(take_turns(options, rounds, measurements.into())?);

        // Restate and the cluster start with their first round, and end with their case.
        let serve = |load| over_http(runtime, load);
        let mut measurements =
            Vec::from(pair.map(|(subject, load)| measurement(HTTP, subject, load, serve)));
        measurements.push(restate_measurement(runtime, saga));
        rows.extend(take_turns(options, rounds, measurements)?);

        let cluster = RefCell::new(None);
        let at_leader = |load| {
            let mut nodes = cluster.take().map_or_else(ProcessCluster::start_with_sagas, Ok)?;
            let leader = nodes.leader()?;
            cluster.borrow_mut().insert(nodes).load(leader, load)
        };
        let measurements =
            pair.map(|(subject, load)| measurement(CLUSTER, subject, load, at_leader));
        rows.extend(take_turns(options, rounds, measurements.into())?);
    }
    let note = "steps: closed loop, on disk, without idempotency keys. An op is a plain command or one \
                of the 3 external steps of a saga; latencies are of whole sagas. Restate has its default \
                settings, and calls a service of its JavaScript SDK in another process.";
    Ok((rows, note.to_owned()))
}

/// Returns a measurement that counts the steps of sagas as operations.
fn measurement<'a>(
    case: &str,
    subject: &'static str,
    load: Load,
    mut measure: impl FnMut(Load) -> Result<Figures> + 'a,
) -> Measurement<'a> {
    let ops = if load.work == Workload::Saga { STEPS.len() as f64 } else { 1.0 };
    let round = Box::new(move || {
        let calls = measure(load)?;
        let ops_per_s = calls.ops_per_s.map(|rate| rate * ops);
        Ok(Figures { ops_per_s, ns_per_op: calls.ns_per_op.map(|ns| ns / ops), ..calls })
    });
    Measurement { case: case.to_owned(), subject, settings: "", clients: Some(load.clients), round }
}

fn in_process(load: Load) -> Result<Figures> {
    let dir = directory()?;
    let (mut node, _) = NodeProcess::start_alone(&dir.path().join("node"))?;
    node.ask(&ControlRequest::Load(load))
}

fn over_http(runtime: &Runtime, load: Load) -> Result<Figures> {
    let dir = directory()?;
    let (_node, address) = NodeProcess::start_alone(&dir.path().join("node"))?;
    post(runtime, address, load)
}

fn restate_measurement(runtime: &Runtime, load: Load) -> Measurement<'_> {
    let start = move || {
        let restate = runtime.block_on(Restate::start())?;
        // JavaScript is compiled while it runs.
        post(runtime, restate.ingress, Load { clients: 64, ms: 3 * load.ms, ..load })?;
        anyhow::Ok(restate)
    };
    let mut running = None;
    let measure = move |load| {
        let restate = running.take().map_or_else(start, Ok)?;
        post(runtime, running.insert(restate).ingress, load)
    };
    Measurement { settings: restate::VERSION, ..measurement(HTTP, "restate", load, measure) }
}

/// Runs HTTP clients, after a warm-up of a fifth of their time.
fn post(
    runtime: &Runtime,
    address: SocketAddr,
    Load { work, clients, ms }: Load,
) -> Result<Figures> {
    let (order, time) = (CreateOrder::sample(7), Duration::from_millis(ms));
    let request = match work {
        Workload::Saga => requests::post(PATH, &RunSteps { order }, None),
        _ => requests::post("/orders", &order, None),
    };
    runtime.block_on(load::run(address, &request, clients, time / 5))?;
    runtime.block_on(load::run(address, &request, clients, time))
}
