//! What grows with the data in a journal within this process. `benches/outside` measures the order service.

mod counter;
mod journal;

use anyhow::{Result, ensure};
use harness::{Options, Report};

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(
        options.cases.is_empty() && options.clients.is_empty(),
        "each case of this benchmark needs those before it: run it without --cases and --clients"
    );
    let notes = vec![
        "The bytes of a read are those from the disk; read-again repeats the same reads."
            .to_owned(),
    ];
    let mut report =
        Report { bench: "growth", payload_bytes: None, rows: Vec::new(), goals: Vec::new(), notes };
    journal::run(options, &mut report)?;
    report.publish()
}
