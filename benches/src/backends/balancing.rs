//! A Raft cluster with and without `.balanced()`, for handlers that take time.

use std::cell::RefCell;

use anyhow::Result;
use harness::{Figures, Measurement, Options, Report, take_turns};

use crate::process_cluster::{Backend, Load, NODES, ProcessCluster, Workload};

const CASES: [(&str, Workload); 2] =
    [("handler/compute", Workload::Compute), ("handler/wait", Workload::Wait)];

const SUBJECTS: [(&str, bool); 2] = [("raft", false), ("balanced", true)];

const CLIENTS_PER_NODE: usize = 16;

/// Adds the rows of both clusters. They alternate, and the other one is idle.
pub(super) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    let clients = Some(CLIENTS_PER_NODE * NODES);
    if !CASES.iter().any(|(case, _)| options.wants_case(case, clients)) {
        return Ok(());
    }
    let mut clusters = Vec::new();
    for (subject, balanced) in SUBJECTS.into_iter().filter(|(subject, _)| options.wants(subject)) {
        let backend = Backend { balanced, slow_handlers: true, ..Backend::default() };
        clusters.push((subject, RefCell::new(ProcessCluster::start_on(backend)?)));
    }
    let mut measurements = Vec::new();
    for (case, work) in CASES {
        let load = Load { work, clients: CLIENTS_PER_NODE, ms: options.pick(400, 2000) };
        for (subject, cluster) in &clusters {
            let round = Box::new(move || Ok(together(&cluster.borrow_mut().load_all(load)?)));
            measurements.push(Measurement {
                case: case.to_owned(),
                subject,
                settings: "",
                clients,
                round,
            });
        }
    }
    report.rows.extend(take_turns(options, options.pick(3, 5), measurements)?);
    Ok(())
}

/// The sum of the rates of all nodes, with the latencies of the slowest.
fn together(nodes: &[Figures]) -> Figures {
    let rate: f64 = nodes.iter().filter_map(|node| node.ops_per_s).sum();
    let slowest = |us: fn(&Figures) -> Option<f64>| nodes.iter().filter_map(us).reduce(f64::max);
    Figures {
        ops_per_s: Some(rate),
        ns_per_op: Some(1e9 / rate),
        p50_us: slowest(|node| node.p50_us),
        p99_us: slowest(|node| node.p99_us),
        ..Figures::default()
    }
}
