//! Sagas whose only step fails once, in a callee of one node or of three.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga::prelude::*;
use harness::{Figures, Goal, Measurement, Options, Report, take_turns};
use tokio::runtime::Runtime;

use super::accounts::{AccountsApi, Bank, Charge};
use super::application::Application;
use super::node::Layout;

pub(crate) const NOTE: &str = "retry: ms is the mean time of a saga.";

const CASE: &str = "retry/step";

/// So long that a stalled step is a figure, and not an error.
const DEADLINE: Duration = Duration::from_mins(2);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
struct Place {
    account: u64,
}

struct Orders;

#[service]
impl Orders {
    async fn place(&self, Place { account }: Place, saga: &Saga) -> Answer<()> {
        saga.send(Charge { account }).await
    }
}

pub(crate) fn run(options: &Options, report: &mut Report) -> Result<()> {
    let (layouts, sagas) = ([Layout::OneNode, Layout::ThreeNodes], options.pick(8, 20));
    let measurements = layouts.map(|layout| Measurement {
        case: CASE.to_owned(),
        subject: layout.name(),
        settings: "",
        clients: None,
        round: Box::new(move || Runtime::new()?.block_on(round(layout, sagas))),
    });
    report.rows.extend(take_turns(options, 3, measurements.into())?);
    let means = layouts.map(|layout| report.row(CASE, layout.name(), None)?.figures.ms);
    if let [Some(one), Some(three)] = means {
        report.goals.push(Goal::at_most(CASE, layouts[1].name(), "× time", three / one, 1.5));
    }
    Ok(())
}

async fn round(layout: Layout, count: u64) -> Result<Figures> {
    let application = Application::start(layout, None)?;
    let builder = Catga::builder().data_dir(&*application.dir().join("orders")).service(|_| Orders);
    let orders = builder.import(application.over_nats().contract::<AccountsApi>()).start().await?;
    // The first step also binds the import.
    place(&orders, count).await?;
    let mut times = Vec::new();
    // One at a time, since the three nodes share the cores.
    for account in 0..count {
        times.push(place(&orders, account).await?);
    }
    orders.shutdown().await;
    let bank = Bank(application.dir().to_owned());
    for account in 0..count {
        let attempts = bank.attempts(account)?;
        ensure!(attempts == 2, "the bank has seen {attempts} attempts of one step");
    }
    Ok(Figures {
        // A median would hide a stall of nearly half of the sagas.
        ms: Some(times.iter().sum::<Duration>().as_secs_f64() * 1e3 / count as f64),
        max_us: times.iter().max().map(|it| it.as_secs_f64() * 1e6),
        ..Figures::default()
    })
}

async fn place(orders: &Node, account: u64) -> Result<Duration> {
    let began = Instant::now();
    orders.send(Place { account }).deadline(DEADLINE).await?;
    Ok(began.elapsed())
}
