//! How long a view of the dashboard waits for a node with many sagas, or with a very long one.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use catga::CallOptions;
use harness::{Figures, Measurement, Options, Report, busy, take_turns};
use tokio::runtime::Runtime;

use crate::process_cluster::{NodeProcess, directory};
use crate::saga::service::Repeat;
use crate::saga::{size, sleepers};

/// What the view Overview asks for.
const OVERVIEW: &[&str] = &[
    "nodes",
    "advice",
    "series?seconds=3600&points=120&changes=true&select=commands&select=faults&select=latency:part\
     &select=sagas:part&select=lag:subject",
];

const CASES: [(&str, &[&str]); 2] =
    [("overview", OVERVIEW), ("long-run", &["sagas/steps.repeat/long"])];

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (sagas, steps) =
        (size(options, [1_000, 50_000, 1_000_000]), size(options, [100, 10_000, 10_000]));
    let note = format!(
        "ms for all requests of the view, at a node that has just started with {sagas} sleeping sagas and one of \
         {steps} steps."
    );
    let (notes, dir) = (vec![note, busy()?], directory()?);
    let data = dir.path().join("node");
    fill(&data, sagas, steps)?;
    let (_node, address) = NodeProcess::start_alone(&data)?;
    let token = &fs::read_to_string(data.join(catga_cli::TOKEN_FILE))?;
    let measurements = CASES.map(|(case, paths)| {
        let round = Box::new(move || {
            let began = Instant::now();
            paths.iter().try_for_each(|path| get(address, token.trim(), path))?;
            Ok(Figures { ms: Some(began.elapsed().as_secs_f64() * 1e3), ..Figures::default() })
        });
        Measurement { case: case.to_owned(), subject: "catga", settings: "", clients: None, round }
    });
    let rows = take_turns(options, 5, measurements.into())?;
    Report { bench: "dashboard", payload_bytes: None, rows, goals: Vec::new(), notes }.publish()
}

fn fill(dir: &Path, sagas: u64, steps: u64) -> Result<()> {
    Runtime::new()?.block_on(async {
        let node = sleepers::fill(dir, sagas).await?;
        // The saga outlasts the deadline of a call.
        while let Err(failure) = node.send(Repeat { steps }).key("long").await {
            let fault = failure.into_fault();
            ensure!(fault.is_retryable(), fault);
        }
        node.shutdown().await;
        Ok(())
    })
}

/// Asks an operator route.
fn get(address: SocketAddr, token: &str, path: &str) -> Result<()> {
    let (mut stream, mut answer) = (TcpStream::connect(address)?, String::new());
    let request = format!(
        "GET /cluster/{path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;
    stream.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 2"), "GET /cluster/{path}: {answer}");
    Ok(())
}
