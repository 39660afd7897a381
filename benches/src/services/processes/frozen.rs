//! One of three nodes gets SIGSTOP, while a caller over NATS and one over HTTP call at a steady rate.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catga::prelude::*;
use catga::read_models::ReadLevel;
use harness::{Figures, Goal, Options, Report, Row};
use rustix::process::Signal;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::accounts::{Credit, GetTotals, Notify};
use super::application::Application;
use super::node::Layout;

pub(crate) const NOTE: &str = "frozen: ms is from SIGSTOP to the start of the last call that fails or takes over \
                               0.5 s. Events are the number of such calls, at 50 calls a second.";

const INTERVAL: Duration = Duration::from_millis(20);
const WARM_UP: Duration = Duration::from_secs(2);

/// A call that takes longer has waited for the frozen node.
const SLOW: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Query,
    WithTx,
    WithoutTx,
}

struct Call {
    kind: Kind,
    began: Instant,
    took: Duration,
    /// The reply to a command without a `Tx` names its process.
    answer: Answer<Option<u32>>,
}

pub(crate) fn run(options: &Options, report: &mut Report) -> Result<()> {
    for (case, is_leader) in [("frozen/follower", false), ("frozen/leader", true)] {
        if !options.wants_case(case, None) || !(options.wants("nats") || options.wants("http")) {
            continue;
        }
        // A full run also shows a caller that returns to the frozen node after a while.
        let time = Duration::from_secs(options.pick(4, 15));
        let results = Runtime::new()?.block_on(round(is_leader, time)).context(case)?;
        for (subject, figures) in results.into_iter().filter(|it| options.wants(it.0)) {
            report.goals.extend(figures.ms.map(|ms| Goal::at_most(case, subject, "ms", ms, 2e3)));
            report.rows.push(Row::single(case, subject, figures));
        }
    }
    Ok(())
}

async fn round(is_leader: bool, time: Duration) -> Result<[(&'static str, Figures); 2]> {
    let mut application = Application::start(Layout::ThreeNodes, None)?;
    let nats = application.client(application.over_nats()).await?;
    let http = application.client(application.over_http()).await?;
    let start = Instant::now();
    let end = start + WARM_UP + time;
    let callers = [&nats, &http].map(|client| tokio::spawn(call_until(client.clone(), end)));

    sleep_until(start + WARM_UP).await;
    let number = application.nodes.iter_mut().position(|it| it.is_leader().ok() == Some(is_leader));
    let node = &application.nodes[number.context("the cluster has no leader")?];
    node.signal(Signal::STOP)?;
    let frozen_at = Instant::now();
    sleep_until(end + SLOW).await;
    node.signal(Signal::CONT)?;

    let [over_nats, over_http] = callers;
    let (over_nats, over_http) = (over_nats.await?, over_http.await?);
    let sent = over_nats.iter().chain(&over_http).filter(|call| call.kind == Kind::WithTx);
    let possible = sent.clone().filter(|call| call.answer.is_ok()).count()..=sent.count();
    let credits = application.totals(&nats).await?.credits as usize;
    ensure!(possible.contains(&credits), "the journal has {credits} credits, not {possible:?}");
    nats.shutdown().await;
    http.shutdown().await;
    let figures = |calls| figures(calls, node.id(), frozen_at);
    Ok([("nats", figures(&over_nats)?), ("http", figures(&over_http)?)])
}

/// No call waits for an earlier one.
async fn call_until(client: Node, end: Instant) -> Vec<Call> {
    let (mut calls, mut ticks) = (JoinSet::new(), tokio::time::interval(INTERVAL));
    while ticks.tick().await < end {
        // Kinds in turn would match nodes in turn.
        let kind = [Kind::Query, Kind::WithTx, Kind::WithoutTx][fastrand::usize(..3)];
        calls.spawn(call(client.clone(), kind));
    }
    calls.join_all().await
}

async fn call(client: Node, kind: Kind) -> Call {
    let (began, account) = (Instant::now(), fastrand::u64(..));
    let answer = match kind {
        Kind::Query => {
            client.ask(GetTotals { account }).level(ReadLevel::Local).await.map(|_| None)
        }
        Kind::WithTx => client.send(Credit { account, note: String::new() }).await.map(|()| None),
        Kind::WithoutTx => client.send(Notify { account }).await.map(Some),
    };
    Call { kind, began, took: began.elapsed(), answer }
}

fn figures(calls: &[Call], process: u32, frozen_at: Instant) -> Result<Figures> {
    let has_served = calls.iter().any(|it| it.began < frozen_at && it.answer == Ok(Some(process)));
    ensure!(has_served, "the node had served no call before it froze");
    let harmed = calls.iter().filter(|call| call.answer.is_err() || call.took > SLOW);
    let last = harmed.clone().map(|call| call.began.saturating_duration_since(frozen_at)).max();
    Ok(Figures {
        ms: Some(last.unwrap_or_default().as_secs_f64() * 1e3),
        events: Some(harmed.count() as u64),
        failed: Some(calls.iter().filter(|call| call.answer.is_err()).count() as u64),
        ..Figures::default()
    })
}
