//! The driver of a saga's function, without a node.

use std::hint::black_box;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow};
use catga::aggregates::StreamName;
use catga::{Context, Saga, Timestamp};
use catga_vocabulary::saga::{CATEGORY, Driver, SagaInfo, StepResult};
use harness::{Figures, Measurement, Options, Row, take_turns};

use super::service::{STEPS, run_steps};
use super::{DRIVER, size};

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let (sagas, stream) =
        (size(options, [1_000, 50_000, 500_000]), StreamName::new(CATEGORY, "s-1"));
    let round = Box::new(|| {
        let start = Instant::now();
        (0..sagas).try_for_each(|_| drive(black_box(&stream)))?;
        let ns_per_op = start.elapsed().as_nanos() as f64 / (sagas as f64 * STEPS.len() as f64);
        Ok(Figures { ns_per_op: Some(ns_per_op), ..Figures::default() })
    });
    let measurement = Measurement {
        case: DRIVER.to_owned(),
        subject: "catga",
        settings: "",
        clients: None,
        round,
    };
    let note =
        "driver: an op is a step with the encoding of its result, and its share of a new driver.";
    Ok((take_turns(options, 5, vec![measurement])?, note.to_owned()))
}

fn drive(stream: &StreamName) -> Result<()> {
    let began = Timestamp::default();
    let info = SagaInfo { stream: stream.clone(), run: 0, began, context: Context::default() };
    let mut driver = Driver::new(info, async |saga: Saga| {
        black_box(run_steps(&saga).await.map_err(|failure| failure.to_string())?);
        Ok(StepResult::Reply("".into()))
    });
    for _ in STEPS {
        driver.poll();
        let (step, _) = driver.take_requests().next().context("the function asks for no step")?;
        driver.start_call(step);
        driver.poll();
        let result = driver.take_ended_call().and_then(|(_, result)| result.ok());
        driver.deliver(step, result.context("a call has no result")?, began);
    }
    let end = driver.poll().context("the function has not ended")?;
    end.as_ref().map(drop).map_err(|why| anyhow!("the function has failed: {why}"))
}
