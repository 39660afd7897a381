//! Four shards beside one application, and beside four of which one is down.

use std::time::Duration;

use anyhow::Result;
use harness::{Figures, Goal, Measurement, Options, Report, take_turns};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::accounts::SHARDS;
use super::application::Application;
use super::customers::{Choice, Customers, Until, Work};
use super::node::Layout;
use super::process::{Process, Usage};

pub(crate) const NOTE: &str = "share, disk, down: events are the answered calls. cpu and written bytes are those of \
                               the busiest node, divided by all these calls. MB is the largest history \
                               with its index.\ndown: calls that need shard 0 are sent too, but not counted.";

/// An unoptimized program gets less work, and slower disks.
const SLOWNESS: u64 = if cfg!(debug_assertions) { 8 } else { 1 };

/// So low that two cores keep four disks busy.
const DISK_BYTES_PER_S: u64 = 1_000_000 / SLOWNESS;

const LAYOUTS: [Layout; 2] = [Layout::OneNode, Layout::FourShards];

/// Two subjects of a case. The goals are for the second, as a multiple of the first.
struct Comparison {
    case: &'static str,
    subjects: [&'static str; 2],
    clients: usize,
}

/// The processor time and the disk of a node, for a fixed number of calls.
pub(crate) fn share(options: &Options, report: &mut Report) -> Result<()> {
    let [commands, transfers] = [32_000, 6_400].map(|it| it / options.pick(2, 1) / SLOWNESS);
    // A shard with a quarter of the load has smaller batches. `in-turn` shows the share without that effect.
    let in_turn = Choice::ShardsInTurn(commands / SHARDS as u64);
    for (case, work, choice, calls) in [
        ("share/commands", Work::Commands, Choice::Random, commands),
        ("share/in-turn", Work::Commands, in_turn, commands),
        ("share/transfers", Work::Transfers, Choice::Random, transfers),
    ] {
        let (clients, until) = (256, Until::Calls(calls));
        let comparison = Comparison { case, subjects: LAYOUTS.map(Layout::name), clients };
        comparison.measure(options, report, async |subject| {
            let mut application = Application::start(LAYOUTS[subject], None)?;
            let customers = Customers::of(&application, work, choice).await?;
            let before = usage(&mut application.nodes)?;
            let figures = customers.run(clients, until).await?;
            customers.audit(&application).await?;
            // The last checkpoint belongs to the work.
            application.nodes.iter_mut().try_for_each(Process::shut_down)?;
            let mb = Some(application.largest_journal_bytes()? as f64 / 1e6);
            with_busiest(Figures { mb, ..figures }, &before, &mut application.nodes)
        })?;
        // A transfer across shards is stored in two of them.
        if work == Work::Commands {
            comparison.goal(report, "× MB", |figures| figures.mb, Goal::at_most, 0.3);
        }
    }
    Ok(())
}

/// The rate with limited disks.
pub(crate) fn disk(options: &Options, report: &mut Report) -> Result<()> {
    let (case, clients) = ("disk/commands", 256);
    let until = Until::Elapsed(Duration::from_secs(options.pick(2, 5).max(SLOWNESS)));
    let comparison = Comparison { case, subjects: LAYOUTS.map(Layout::name), clients };
    comparison.measure(options, report, async |subject| {
        let mut application = Application::start(LAYOUTS[subject], Some(DISK_BYTES_PER_S))?;
        let customers = Customers::of(&application, Work::Commands, Choice::OfOneShard).await?;
        let before = usage(&mut application.nodes)?;
        let figures = customers.run(clients, until).await?;
        customers.audit(&application).await?;
        with_busiest(figures, &before, &mut application.nodes)
    })?;
    comparison.goal(report, "× rate", |it| it.ops_per_s, Goal::at_least, 3.0);
    Ok(())
}

/// The rate of the calls that do not need shard 0, while it runs and from the moment of its `kill -9`.
pub(crate) fn down(options: &Options, report: &mut Report) -> Result<()> {
    // Transfers pile up in the living shards, so they get more time.
    for (case, work, seconds) in
        [("down/commands", Work::Commands, 3), ("down/transfers", Work::Transfers, 10)]
    {
        let (clients, time) = (64, Duration::from_secs(options.pick(2, seconds)));
        let comparison = Comparison { case, subjects: ["all-up", "one-down"], clients };
        comparison.measure(options, report, async |subject| {
            let mut application = Application::start(Layout::FourShards, None)?;
            let customers = Customers::of(&application, work, Choice::NotAwaiting(0)).await?;
            customers.run(clients, Until::Calls(200)).await?;
            let (is_down, before) = (subject == 1, usage(&mut application.nodes[1..])?);
            if is_down {
                application.nodes[0].signal(Signal::KILL)?;
            }
            let figures = customers.run(clients, Until::Elapsed(time)).await?;
            let figures = with_busiest(figures, &before, &mut application.nodes[1..])?;
            if is_down {
                application.restart(0)?;
            }
            customers.audit(&application).await?;
            Ok(figures)
        })?;
        comparison.goal(report, "× rate", |it| it.ops_per_s, Goal::at_least, 0.9);
        // Here the living shards gain the processor time of the dead one. On machines of their own, this would count.
        comparison.goal(report, "× cpu", |it| it.cpu_us_per_op, Goal::at_most, 1.0 / 0.9);
    }
    Ok(())
}

impl Comparison {
    /// `round` gets the index of its subject.
    fn measure(
        &self,
        options: &Options,
        report: &mut Report,
        round: impl AsyncFn(usize) -> Result<Figures>,
    ) -> Result<()> {
        let round = &round;
        let measurements = [0, 1].map(|subject| Measurement {
            case: self.case.to_owned(),
            subject: self.subjects[subject],
            settings: "",
            clients: Some(self.clients),
            round: Box::new(move || Runtime::new()?.block_on(round(subject))),
        });
        for row in take_turns(options, 3, measurements.into())? {
            if let Some(failed @ 1..) = row.figures.failed {
                let goal = Goal::at_most(self.case, row.subject, "failed", failed as f64, 0.0);
                report.goals.push(goal.clients(self.clients));
            }
            report.rows.push(row);
        }
        Ok(())
    }

    fn goal(
        &self,
        report: &mut Report,
        what: &str,
        figure: fn(&Figures) -> Option<f64>,
        goal: fn(&str, &'static str, &str, f64, f64) -> Goal,
        limit: f64,
    ) {
        let Self { case, subjects, clients } = *self;
        let figures = subjects.map(|it| figure(&report.row(case, it, Some(clients))?.figures));
        if let [Some(first), Some(second)] = figures {
            report
                .goals
                .push(goal(case, subjects[1], what, second / first, limit).clients(clients));
        }
    }
}

fn usage(nodes: &mut [Process]) -> Result<Vec<Usage>> {
    nodes.iter_mut().map(Process::usage).collect()
}

/// Adds the most that one of the nodes has used since `before`.
fn with_busiest(figures: Figures, before: &[Usage], nodes: &mut [Process]) -> Result<Figures> {
    let now = usage(nodes)?;
    let most = |count: fn(&Usage) -> f64| {
        let used = now.iter().zip(before).map(|(now, before)| count(now) - count(before));
        Some(used.reduce(f64::max)? / figures.events? as f64)
    };
    let cpu_us_per_op = most(|it| it.cpu_seconds * 1e6);
    Ok(Figures { cpu_us_per_op, bytes_per_op: most(|it| it.written_bytes), ..figures })
}
