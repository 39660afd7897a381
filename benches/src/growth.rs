//! What grows with the data: in the order service over HTTP, and in a journal within this process.

mod counter;
mod customers;
mod journal;
mod order_service;
mod process;

use anyhow::{Result, ensure};

use crate::harness::{Options, Report};
use crate::start::build;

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
    if options.wants(order_service::SUBJECT) {
        order_service::run(&build::release()?, options, &mut report)?;
    }
    if options.wants("catga") {
        journal::run(options, &mut report)?;
    }
    report.publish()
}
