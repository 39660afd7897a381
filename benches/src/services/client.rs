//! The first answer of a client without a journal, for a small journal of the callee and a ten times larger one.

use std::env;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{Figures, Measurement, OwnedChild, Row, take_turns_by};
use tokio::runtime::Runtime;

use super::callee::{Callee, start_client};
use super::plan::Plan;
use crate::orders::CreateOrder;

pub(super) const CASES: [&str; 2] = ["client/small", "client/large"];

/// Runs a client, which places one order and prints its id.
pub(crate) fn call(nats: &str) -> Result<()> {
    Runtime::new()?.block_on(async {
        let client = start_client(nats).await?;
        println!("{}", client.send(CreateOrder::sample(7)).await?.order_id);
        client.shutdown().await;
        Ok(())
    })
}

pub(super) fn rows(plan: &Plan<'_>) -> Result<Vec<Row>> {
    let Plan { options, runtime, orders, .. } = plan;
    let (mut callees, mut measurements) = (Vec::new(), Vec::new());
    for (case, orders) in CASES.into_iter().zip([orders / 10, *orders]) {
        if !options.wants("nats") || !options.wants_case(case, None) {
            continue;
        }
        let callee = runtime.block_on(Callee::start(orders))?;
        let (case, url) = (case.to_owned(), callee.url());
        let round = Box::new(move || {
            Ok(Figures {
                events: Some(orders),
                ms: Some(first_answer_ms(&url)?),
                ..Figures::default()
            })
        });
        measurements.push(Measurement {
            case,
            subject: "nats",
            settings: "",
            clients: None,
            round,
        });
        callees.push(callee);
    }
    let rows = take_turns_by(options, options.pick(9, 25), measurements, |_, _| true);
    callees.into_iter().for_each(|callee| runtime.block_on(callee.stop()));
    rows
}

/// Returns the time from exec until the client has its answer.
fn first_answer_ms(nats: &str) -> Result<f64> {
    let mut command = Command::new(env::current_exe()?);
    command.args(["client", nats]).stdout(Stdio::piped());
    let start = Instant::now();
    let mut client = OwnedChild(command.spawn().context("cannot start a client")?);
    let output = client.0.stdout.take().context("its output is a pipe")?;
    BufReader::new(output).read_line(&mut String::new())?;
    let took = start.elapsed();
    let status = client.0.wait()?;
    ensure!(status.success(), "the client has ended with {status}");
    Ok(took.as_secs_f64() * 1e3)
}
