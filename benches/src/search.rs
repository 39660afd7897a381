//! An operator's searches over HTTP among a million sagas.

mod shop;

use std::net::TcpListener;
use std::time::Instant;

use anyhow::{Result, ensure};
use catga::http::{AdminToken, Routes, Server};
use harness::connection::Connection;
use harness::{Figures, Goal, Options, Report, Row, peak_mb};
use serde_json::Value;

use crate::process_cluster::directory;

const SUBJECT: &str = "catga";

const TOKEN: &str = "the-token-of-the-benchmark";

const NOTE: &str = "ms is the first page, and events are the sagas that it has looked at. Seconds are the search \
                    until its match or its end. rss is the peak since the process began.";

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let count = if cfg!(debug_assertions) { 3_000 } else { options.pick(100_000, 1_000_000) };
    let (rows, goals, notes) = (vec![], vec![], vec![harness::busy()?, NOTE.to_owned()]);
    let mut report = Report { bench: "search", payload_bytes: None, rows, goals, notes };
    for (case, open) in [("most-ended", 20), ("all-open", 1)] {
        if options.wants_case(case, None) {
            tokio::runtime::Runtime::new()?.block_on(measure(case, count, open, &mut report))?;
        }
    }
    report.publish()
}

async fn measure(case: &str, count: u64, open: u64, report: &mut Report) -> Result<()> {
    let dir = directory()?;
    let node = shop::filled(dir.path(), count, open).await?;
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let server = Server::new(node.clone(), Routes::new("Shop")).admin(AdminToken::new(TOKEN)?);
    let server = tokio::spawn(server.listen(address).run());
    while Connection::open(address).await.is_err() {
        ensure!(!server.is_finished(), "the server has stopped: {:?}", server.await);
    }
    for (name, path, exists) in [
        ("recent", &*format!("history/find?id={}", count - 101), true),
        ("oldest", "history/find?id=1", true),
        ("absent", "history/find?id=nobody", false),
        ("outcome", "sagas?outcome=fault", false),
        ("failing", "sagas?state=failing", false),
    ] {
        let figures = search(Connection::open(address).await?, path, exists).await?;
        let case = format!("{case}/{name}");
        report.goals.extend(figures.ms.map(|ms| Goal::at_most(&case, SUBJECT, "ms", ms, 1e3)));
        report.rows.push(Row::single(&case, SUBJECT, figures));
    }
    node.shutdown().await;
    Ok(())
}

async fn search(mut node: Connection, path: &str, exists: bool) -> Result<Figures> {
    let headers = format!("host: localhost\r\nauthorization: Bearer {TOKEN}\r\n");
    let (start, mut figures) = (Instant::now(), Figures::default());
    let (mut next, mut is_found) = (Some(String::new()), false);
    while let Some(from) = next.filter(|_| !is_found) {
        let request = format!("GET /cluster/{path}&from={from} HTTP/1.1\r\n{headers}\r\n");
        let page: Value = serde_json::from_slice(node.call(request.as_bytes()).await?.body)?;
        figures.ms.get_or_insert(start.elapsed().as_secs_f64() * 1e3);
        figures.events = figures.events.or(page["examined"].as_u64());
        is_found = page["sagas"][0].is_object() || page["items"][0].is_object();
        next = page["next"].as_str().map(str::to_owned);
    }
    ensure!(is_found == exists, "{path} has the wrong result");
    let rss_mb = Some(peak_mb(std::process::id())?);
    Ok(Figures { seconds: Some(start.elapsed().as_secs_f64()), rss_mb, ..figures })
}
