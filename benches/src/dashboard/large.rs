//! How long a view waits for a node with many sagas, or with a very long one.

use std::cell::RefCell;
use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use catga::CallOptions;
use harness::{Figures, Measurement, Options, Row, take_turns};
use tokio::runtime::Runtime;

use super::{Operator, VIEWS};
use crate::process_cluster::{NodeProcess, directory};
use crate::saga::service::Repeat;
use crate::saga::{size, sleepers};

const CASES: [(&str, &[&str]); 2] =
    [("overview", VIEWS[0]), ("long-run", &["sagas/steps.repeat/long"])];

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let (sagas, steps) =
        (size(options, [1_000, 50_000, 1_000_000]), size(options, [100, 10_000, 10_000]));
    let (dir, started) = (&directory()?, &RefCell::new(None));
    let measurements = CASES.map(|(case, paths)| {
        let round = Box::new(move || {
            let mut started = started.borrow_mut();
            let (_, operator) = match &mut *started {
                Some(started) => started,
                none => none.insert(start(&dir.path().join("node"), sagas, steps)?),
            };
            let began = Instant::now();
            paths.iter().try_for_each(|path| operator.ask("GET", path))?;
            Ok(Figures { ms: Some(began.elapsed().as_secs_f64() * 1e3), ..Figures::default() })
        });
        Measurement { case: case.to_owned(), subject: "catga", settings: "", clients: None, round }
    });
    let note = format!(
        "overview, long-run: ms for all requests of the view, at a node that has just started with {sagas} sleeping \
         sagas and one of {steps} steps."
    );
    Ok((take_turns(options, 5, measurements.into())?, note))
}

fn start(dir: &Path, sagas: u64, steps: u64) -> Result<(NodeProcess, Operator)> {
    Runtime::new()?.block_on(async {
        let node = sleepers::fill(dir, sagas).await?;
        // The saga outlasts the deadline of a call.
        while let Err(failure) = node.send(Repeat { steps }).key("long").await {
            let fault = failure.into_fault();
            anyhow::ensure!(fault.is_retryable(), fault);
        }
        node.shutdown().await;
        anyhow::Ok(())
    })?;
    let (node, address) = NodeProcess::start_alone(dir)?;
    let token = fs::read_to_string(dir.join(catga_cli::TOKEN_FILE))?.trim().to_owned();
    Ok((node, Operator { address, token }))
}
