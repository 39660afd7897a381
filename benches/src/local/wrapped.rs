//! What layers add to a command, and `Outside` to a call that takes no time.

use std::convert::Infallible;
use std::hint::black_box;
use std::rc::Rc;
use std::sync::mpsc;

use anyhow::Result;
use catga::resilience::Rate;
use catga::{Call, Catga, Layer};
use tokio::runtime::Runtime;

use super::cases::{Batch, Run};
use super::catga::Core;
use super::mediator::Mediator;
use super::work;

pub(super) const LAYERS: &str = "layers/command";
pub(super) const OUTSIDE: &str = "outside/call";

/// Has code before and after the call, which the compiler cannot remove.
struct ObservingLayer;

impl Layer for ObservingLayer {
    async fn around<C: Call>(&self, call: C) -> C::Outcome {
        black_box(call.name());
        let outcome = call.proceed().await;
        black_box(&outcome);
        outcome
    }
}

/// The cases with their settings.
pub(super) fn batches(runtime: &Rc<Runtime>) -> Result<[(&'static str, &'static str, Batch); 2]> {
    let (give, given) = mpsc::channel();
    let builder = Catga::builder().edge(ObservingLayer).layer(ObservingLayer).layer(ObservingLayer);
    let builder = builder.service(move |n| {
        let bank = n.outside::<Infallible>("bank").retry(|_| true).breaker(|_| true);
        give.send(bank.rate(Rate::per_second(1_000_000_000))).expect("the receiver waits");
        Core
    });
    let run =
        Run { runtime: runtime.clone(), mediator: Rc::new(runtime.block_on(builder.start())?) };
    let bank = given.try_recv()?;
    let layered = run.prepared(1, work::a_command, async |node, command| {
        black_box(node.command(command).await);
    });
    let guarded = run.fresh(async move |_| {
        bank.call(|| async { Ok(black_box(1)) }).await.expect("no limit is reached");
    });
    Ok([(LAYERS, "three layers", layered), (OUTSIDE, "retry, breaker, rate", guarded)])
}
