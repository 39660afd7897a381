//! The sagas that are measured.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use catga::prelude::*;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use utoipa::ToSchema;

use crate::orders::CreateOrder;

/// The steps of [`RunSteps`]; restate.mjs has the same.
pub(super) const STEPS: [&str; 3] = ["charge", "reserve", "ship"];

/// The route of [`RunSteps`].
pub(crate) const PATH: &str = "/steps/run";

/// A saga of external steps that take no time, with the input of a plain command.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "steps.run", reply = u32)]
pub(crate) struct RunSteps {
    pub(crate) order: CreateOrder,
}

/// A saga that sleeps, and then notes how late its next step begins.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "timer.sleep")]
struct Sleep {
    until: Timestamp,
}

#[derive(Clone, Default)]
pub(crate) struct Sagas {
    lateness: Arc<Mutex<Vec<Duration>>>,
}

#[service]
impl Sagas {
    async fn steps(&self, _cmd: RunSteps, saga: &Saga) -> Answer<u32> {
        run_steps(saga).await
    }

    async fn sleep(&self, cmd: Sleep, saga: &Saga) -> Answer<()> {
        saga.sleep_until(cmd.until).await;
        saga.run("note", || ready(self.note(cmd.until))).await
    }
}

impl Sagas {
    fn note(&self, due: Timestamp) -> Answer<()> {
        let due = UNIX_EPOCH + Duration::from_millis(due.as_millis());
        let late = due.elapsed().map_err(|_| Fault::internal("a timer has fired early"))?;
        self.lateness.lock().push(late);
        Ok(())
    }

    pub(super) fn take_lateness(&self) -> Vec<Duration> {
        std::mem::take(&mut self.lateness.lock())
    }
}

pub(super) async fn run_steps(saga: &Saga) -> Answer<u32> {
    let mut sum = 0;
    for step in STEPS {
        sum += saga.run(step, || ready(Answer::<u32>::Ok(1))).await?;
    }
    Ok(sum)
}

/// The calls that begin sleepers at once.
const CALLERS: usize = 512;

/// Begins a saga for each of `numbers`. Each sleeps until the time in milliseconds that `until` gives for its number.
pub(super) async fn begin_sleepers(
    node: &Node,
    numbers: Range<u64>,
    until: impl Fn(u64) -> u64 + Copy + Send + 'static,
) -> Result<()> {
    let mut callers = JoinSet::new();
    for first in numbers.clone().take(CALLERS) {
        let (node, end) = (node.clone(), numbers.end);
        callers.spawn(async move {
            for number in (first..end).step_by(CALLERS) {
                begin_sleeper(&node, number, Timestamp::from_millis(until(number))).await?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

/// Calls the saga, and drops the call once the saga is recorded.
async fn begin_sleeper(node: &Node, number: u64, until: Timestamp) -> Result<()> {
    let key = format!("s-{number}");
    let recorded = async {
        loop {
            tokio::time::sleep(Duration::from_millis(10)).await;
            if node.saga::<Sleep>(&key).status().await.is_ok() {
                break;
            }
        }
    };
    tokio::select! {
        answer = node.send(Sleep { until }).key(&*key) => Ok(answer?),
        () = recorded => Ok(()),
    }
}
