//! The order service over HTTP, compared with plain axum handlers that call the same node to create
//! an order and read a map to get one.
//!
//! Each server runs in its own process, and so does the load generator. Connections are persistent,
//! with one request in flight on each.

mod axum_server;
mod catga_server;
mod child;
pub(crate) mod live;
pub(crate) mod load;
pub(crate) mod requests;

use std::time::Duration;

use anyhow::Result;
use harness::{Goal, Measurement, Options, Report, take_turns};
use tokio::runtime::{Builder, Runtime};

use self::child::ServerProcess;
use self::requests::Requests;
use crate::orders::{CreateOrder, PAYLOAD_BYTES};

/// The servers.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Subject {
    Catga,
    Axum,
    /// Catga with callers.
    Tokens,
    /// Catga with a live query.
    Live,
}

const CONNECTIONS: [usize; 2] = [1, 64];
const CASES: [&str; 2] = ["post", "get"];
const TOKEN: &str = "token";
const LIVE: &str = "live";

impl Subject {
    fn name(self) -> &'static str {
        match self {
            Self::Catga => "catga",
            Self::Axum => "axum",
            Self::Tokens => "tokens",
            Self::Live => "live",
        }
    }
}

pub(crate) fn serve(subject: Subject) -> Result<()> {
    let runtime = Builder::new_multi_thread().enable_all().build()?;
    catga_fleet::end_with_parent()?;
    match subject {
        Subject::Catga => runtime.block_on(catga_server::serve()),
        Subject::Axum => runtime.block_on(axum_server::serve()),
        Subject::Tokens => runtime.block_on(catga_server::serve_with_tokens()),
        Subject::Live => runtime.block_on(catga_server::serve_live()),
    }
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let time = Duration::from_millis(options.pick(1500, 4000));
    // One thread saturates the servers and leaves them the other cores.
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let servers = [ServerProcess::start(Subject::Catga)?, ServerProcess::start(Subject::Axum)?];
    let requests: Vec<Requests> = servers
        .iter()
        .map(|server| runtime.block_on(Requests::of(server)))
        .collect::<Result<_>>()?;
    requests::check_alike(&requests[0], &requests[1])?;
    let mut measurements = Vec::new();
    for case in CASES {
        for connections in CONNECTIONS {
            for (server, requests) in servers.iter().zip(&requests) {
                let request = if case == "post" { &requests.post } else { &requests.get };
                let runtime = &runtime;
                measurements.push(Measurement {
                    case: case.to_owned(),
                    subject: server.subject.name(),
                    settings: "",
                    clients: Some(connections),
                    round: Box::new(move || {
                        runtime.block_on(load::run(server.address, request, connections, time))
                    }),
                });
            }
        }
    }
    measurements.extend(token_measurements(&runtime, time)?);
    measurements.push(Measurement {
        case: LIVE.to_owned(),
        subject: "catga",
        settings: "",
        clients: Some(live::STREAMS),
        round: Box::new(|| runtime.block_on(live::round())),
    });
    let rows = take_turns(options, options.pick(3, 5), measurements)?;
    let mut report = Report {
        bench: "edge",
        payload_bytes: Some(PAYLOAD_BYTES),
        rows,
        goals: Vec::new(),
        notes: vec![
            "HTTP/1.1, keep-alive, one request under way per connection; both log warnings only."
                .to_owned(),
            "live: ms until all streams have a change, the longest of ten; bytes resident for each stream."
                .to_owned(),
        ],
    };
    report.goals = goals(&report);
    report.publish()
}

/// `POST` with a token that the server has verified before, and to a server without callers. Both servers are new, so
/// that they hold equally many orders.
fn token_measurements(runtime: &Runtime, time: Duration) -> Result<Vec<Measurement<'_>>> {
    let plain = requests::post("/orders", &CreateOrder::sample(7), None);
    let authorization = format!("authorization: Bearer {}", catga_server::token()?);
    let with_token = requests::with_headers(&plain, &authorization);
    let measurement = |(subject, request): (Subject, Vec<u8>)| {
        let server = ServerProcess::start(subject)?;
        let round = move || {
            let server = &server;
            runtime.block_on(load::run(server.address, &request, CONNECTIONS[1], time))
        };
        Ok(Measurement {
            case: TOKEN.to_owned(),
            subject: subject.name(),
            settings: "",
            clients: Some(CONNECTIONS[1]),
            round: Box::new(round),
        })
    };
    [(Subject::Tokens, with_token), (Subject::Catga, plain)].into_iter().map(measurement).collect()
}

/// At least 90 % of plain axum's reads under load, and the requirement for live streams.
fn goals(report: &Report) -> Vec<Goal> {
    let mut goals = Vec::new();
    let connections = CONNECTIONS[1];
    let ops = |subject| report.row("get", subject, Some(connections))?.figures.ops_per_s;
    if let (Some(catga), Some(axum)) = (ops("catga"), ops("axum")) {
        let goal = Goal::at_least("get", "catga", "of axum", catga / axum, 0.9);
        goals.push(goal.clients(connections));
    }
    if let Some(ms) = report.row(LIVE, "catga", Some(live::STREAMS)).and_then(|row| row.figures.ms)
    {
        goals.push(Goal::at_most(LIVE, "catga", "ms", ms, 150.0).clients(live::STREAMS));
    }
    goals
}
