//! Reads a long history: all events, those of one correlation id, and those of a rare name.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use catga::errors::StartError;
use catga::history::Events;
use catga::prelude::*;
use harness::{Figures, Goal, Options};

use super::{Results, for_each, fresh_dir, single_row};
use crate::journal::load::runtime;

const ALL: &str = "history/all";
const CORRELATION: &str = "history/correlation";
const RARE_NAME: &str = "history/rare-name";

const EVENTS_PER_COMMAND: u64 = 20;
const STREAMS: u64 = 10_000;
const RARE_EVENTS: u64 = 10;

const EVENTS_PER_S: f64 = 500_000.0;
const QUESTION_MS: f64 = 200.0;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "meter.report")]
struct Report {
    meter: u64,
    has_alarm: bool,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "meter.measured", stream = Meter, key = meter)]
struct Measured {
    meter: u64,
    watts: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "meter.alarmed", stream = Meter, key = meter)]
struct Alarmed {
    meter: u64,
}

struct Meter;

impl catga::Stream for Meter {
    const CATEGORY: &'static str = "meter";
}

struct Meters;

#[service]
impl Meters {
    async fn report(&self, cmd: Report, tx: &mut Tx) -> Answer<()> {
        for watts in u64::from(cmd.has_alarm)..EVENTS_PER_COMMAND {
            tx.append(Measured { meter: cmd.meter, watts });
        }
        if cmd.has_alarm {
            tx.append(Alarmed { meter: cmd.meter });
        }
        Ok(())
    }
}

async fn start(dir: &Path) -> Result<Node, StartError> {
    Catga::builder().service(|_| Meters).data_dir(dir).start().await
}

pub(super) fn measure(options: &Options) -> Result<Results> {
    let mut results = Results::default();
    let mut cases = vec![CORRELATION, RARE_NAME, ALL];
    cases.retain(|case| options.wants_case(case, Some(1)));
    if cases.is_empty() {
        return Ok(results);
    }
    let events = options.pick(1_000_000, 10_000_000);
    let commands = events / EVENTS_PER_COMMAND;
    let dir = fresh_dir()?;
    runtime(2)?.block_on(async {
        let node = start(dir.path()).await.context("cannot start the node")?;
        for_each(&node, 0..commands, move |node, number| async move {
            let has_alarm = number % (commands / RARE_EVENTS) == 0;
            let report = node.send(Report { meter: number % STREAMS, has_alarm });
            Ok(report.correlation(format!("report-{number}")).await?)
        })
        .await?;
        node.shutdown().await;
        for case in cases {
            let node = start(dir.path()).await.context("cannot restart the node")?;
            let (question, expected) = match case {
                CORRELATION => (
                    node.events().correlation(format!("report-{}", commands / 2)),
                    EVENTS_PER_COMMAND,
                ),
                RARE_NAME => (node.events().of::<Alarmed>(), RARE_EVENTS),
                _ => (node.events(), events),
            };
            for subject in ["first", "repeated"] {
                let seconds = read(question.clone(), expected).await?;
                let (ms, rate) = (seconds * 1e3, events as f64 / seconds);
                let goal = match case {
                    ALL => Goal::at_least(case, subject, "events/s", rate, EVENTS_PER_S),
                    _ => Goal::at_most(case, subject, "ms", ms, QUESTION_MS),
                };
                let (events, ms, ops_per_s) =
                    (Some(events), Some(ms), (case == ALL).then_some(rate));
                let figures = Figures { events, ms, ops_per_s, ..Figures::default() };
                results.rows.push(single_row(case, subject, 1, figures));
                results.goals.push(goal.clients(1));
            }
            node.shutdown().await;
        }
        anyhow::Ok(())
    })?;
    results.notes.push(format!(
        "history: each command has {EVENTS_PER_COMMAND} events and its own correlation id; {RARE_EVENTS} events have \
         the rare name. The node restarts before each first question, and its files stay in the page cache."
    ));
    Ok(results)
}

/// Reads all pages, and returns the seconds that it took.
async fn read(mut events: Events, expected: u64) -> Result<f64> {
    let (start, mut found) = (Instant::now(), 0);
    loop {
        let page = events.page(1000).await?;
        found += page.events.len() as u64;
        if !page.has_more {
            ensure!(found == expected, "{found} events were read instead of {expected}");
            return Ok(start.elapsed().as_secs_f64());
        }
        events = events.resume(page.next);
    }
}
