//! Orders per second, from clients in the process of the leader.

use std::cell::RefCell;

use anyhow::Result;
use harness::{Measurement, Options, Report, take_turns};

use super::servers::Store;
use crate::process_cluster::{Load, ProcessCluster, Workload};

const CLIENTS: [usize; 3] = [1, 64, 256];

/// Adds the rows of `store`.
pub(super) fn measure(options: &Options, store: Store, report: &mut Report) -> Result<()> {
    let case = format!("write/{}", store.name());
    if !options.wants("catga") || !CLIENTS.iter().any(|it| options.wants_case(&case, Some(*it))) {
        return Ok(());
    }
    let servers = store.start()?;
    let cluster = &RefCell::new(ProcessCluster::start_on(servers.backend())?);
    let ms = options.pick(400, 1500);
    let measurements = CLIENTS.map(|clients| Measurement {
        case: case.clone(),
        subject: "catga",
        settings: store.settings(),
        clients: Some(clients),
        round: Box::new(move || {
            let mut cluster = cluster.borrow_mut();
            let leader = cluster.leader()?;
            cluster.load(leader, Load { work: Workload::Write, clients, ms })
        }),
    });
    report.rows.extend(take_turns(options, options.pick(3, 5), measurements.into())?);
    Ok(())
}
