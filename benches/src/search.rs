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

/// The saga that a search must find.
#[derive(Clone, Copy)]
enum Wanted {
    None,
    Any,
    /// The oldest saga, with the goal for the time of the search.
    Oldest {
        seconds: f64,
    },
}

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
    let key = shop::OLDEST_KEY;
    let value = shop::invoice_of(1);
    for (name, path, wanted) in [
        ("recent", &*format!("history/find?id={}", shop::invoice_of(count - 101)), Wanted::Any),
        ("oldest-by-key", &format!("history/find?id={key}"), Wanted::Oldest { seconds: 0.1 }),
        ("oldest-by-value", &format!("history/find?id={value}"), Wanted::Oldest { seconds: 2.0 }),
        ("list-by-key", &format!("sagas?state=all&key={key}"), Wanted::Oldest { seconds: 0.1 }),
        (
            "list-by-value",
            &format!("sagas?state=all&text={value}"),
            Wanted::Oldest { seconds: 2.0 },
        ),
        ("absent", "history/find?id=nobody", Wanted::None),
        ("outcome", "sagas?outcome=fault", Wanted::None),
        ("failing", "sagas?state=failing", Wanted::None),
    ] {
        let figures = search(Connection::open(address).await?, path, wanted).await?;
        let case = format!("{case}/{name}");
        report.goals.extend(figures.ms.map(|ms| Goal::at_most(&case, SUBJECT, "ms", ms, 1e3)));
        if let (Wanted::Oldest { seconds: limit }, Some(seconds)) = (wanted, figures.seconds) {
            report.goals.push(Goal::at_most(&case, SUBJECT, "seconds", seconds, limit));
        }
        report.rows.push(Row::single(&case, SUBJECT, figures));
    }
    node.shutdown().await;
    Ok(())
}

async fn search(mut node: Connection, path: &str, wanted: Wanted) -> Result<Figures> {
    let headers = format!("host: localhost\r\nauthorization: Bearer {TOKEN}\r\n");
    let (start, mut figures) = (Instant::now(), Figures::default());
    let mut next = Some(String::new());
    let mut found_key = None;
    while let Some(from) = next
        && found_key.is_none()
    {
        let request = format!("GET /cluster/{path}&from={from} HTTP/1.1\r\n{headers}\r\n");
        let page: Value = serde_json::from_slice(node.call(request.as_bytes()).await?.body)?;
        figures.ms.get_or_insert(start.elapsed().as_secs_f64() * 1e3);
        figures.events = figures.events.or(page["examined"].as_u64());
        let key = page["sagas"][0]["key"].as_str().or(page["items"][0]["key"].as_str());
        found_key = key.map(str::to_owned);
        next = page["next"].as_str().map(str::to_owned);
    }
    let is_right = match wanted {
        Wanted::None => found_key.is_none(),
        Wanted::Any => found_key.is_some(),
        Wanted::Oldest { .. } => found_key.as_deref() == Some(shop::OLDEST_KEY),
    };
    ensure!(is_right, "{path} has the wrong result");
    let rss_mb = Some(peak_mb(std::process::id())?);
    Ok(Figures { seconds: Some(start.elapsed().as_secs_f64()), rss_mb, ..figures })
}
